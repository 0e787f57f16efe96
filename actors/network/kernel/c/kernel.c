// This program executes the plan of a neural network (see actors/network/plan) for every sample on
// standard input, and writes the results to standard output. A sample is the concatenation of all
// inputs as little-endian float32, and outputs have the same format. A plan that accesses memory
// outside its bounds traps.
#include "memory.h"
#include "functions.h"
#include "products.h"
#include "elements.h"

typedef struct { u32 at, size; } Port; // the PIXELS bit in size marks an input of bytes
enum { PIXELS = 1u << 31 };

#define STEP(code, type, f) case code: if (words != sizeof(type) / 4) __builtin_trap(); f((const type *)args); break;
static void step(u32 code, u32 words, const u32 *args) {
  switch (code) {
  STEP(1, Convolve, convolve)
  STEP(2, Multiply, multiply)
  STEP(3, Copy, copy)
  STEP(4, Combine, combine)
  STEP(5, Softmax, softmax)
  STEP(6, Reduce, reduce)
  STEP(7, Pool, pool)
  STEP(8, Resample, resample)
  STEP(9, Select, select)
  STEP(10, Gather, gather)
  STEP(11, Whole, convolve_whole)
  default: __builtin_trap();
  }
}

// read_input reads one input of a sample. Bytes are read into the end of the input's buffer and
// then expanded to float32 in place.
static int read_input(const Port *in) {
  u32 n = in->size & ~PIXELS;
  f32 *to = NUMBERS + in->at;
  if (!(in->size & PIXELS)) return read_all(0, to, n * 4);
  const volatile u8 *bytes = (u8 *)to + 3 * n;
  if (!read_all(0, (u8 *)bytes, n)) return 0;
  for (u32 i = 0; i < n; i++) to[i] = bytes[i];
  return 1;
}

// take copies bytes from the program's only data segment.
static void take(void *to, u32 at, u32 size) {
  __asm__ volatile("local.get %0\nlocal.get %1\nlocal.get %2\nmemory.init 0, 0" : : "r"(to), "r"(at), "r"(size) : "memory");
}
// read_plan loads the plan from the data segment, or from a file that all jobs share. The segment
// is passive and is copied here because wasmtime is slower to instantiate a module with initialised
// memory.
static void read_plan(void) {
  Head h;
  i32 file = 0;
  take(&h, 0, sizeof h);
  if (!h.magic) {
    // "data/plan"; a string literal would need a data segment, and the program must have none of
    // its own
    volatile u64 path[2];
    path[0] = 0x616c702f61746164, path[1] = 'n';
    if (path_open(3, 0, (const char *)path, 9, 0, 2, 0, 0, &file) || !read_all(file, &h, sizeof h)) __builtin_trap();
  }
  if (h.work < sizeof h / 4 || h.work > ((__builtin_wasm_memory_size(0) << 16) - PLAN) / 4) __builtin_trap();
  *(Head *)PLAN = h;
  if (!file) take((Head *)PLAN + 1, sizeof h, h.work * 4 - sizeof h);
  else if (!read_all(file, (Head *)PLAN + 1, h.work * 4 - sizeof h)) __builtin_trap();
}

static void check_plan(void) {
  const Head *h = HEAD;
  u64 room = ((u64)__builtin_wasm_memory_size(0) << 16) - PLAN;
  if (h->magic != MAGIC || h->words > h->work || h->work > h->total || (u64)h->total * 4 > room || !h->inputs) __builtin_trap();
  if (sizeof *h / 4 + 2ull * ((u64)h->inputs + h->outputs) > h->words) __builtin_trap();
  const Port *p = (const Port *)(h + 1);
  for (u32 i = 0; i < h->inputs + h->outputs; i++) into(p[i].at, p[i].size & ~PIXELS);
  const u32 *s = (const u32 *)(p + h->inputs + h->outputs), *end = (const u32 *)PLAN + h->words;
  for (u32 i = 0; i < h->steps; i++, s += 2 + s[1]) if (end - s < 2 || s[1] > (u32)(end - s) - 2) __builtin_trap();
}

__attribute__((export_name("_start"))) void start(void) {
  read_plan();
  check_plan();
  const Head *h = HEAD;
  const Port *in = (const Port *)(h + 1), *out = in + h->inputs;
  for (;;) {
    for (u32 i = 0; i < h->inputs; i++) if (!read_input(in + i)) {
      if (i) __builtin_trap(); // truncated sample
      return;
    }
    const u32 *s = (const u32 *)(out + h->outputs);
    for (u32 i = 0; i < h->steps; i++, s += 2 + s[1]) step(s[0], s[1], s + 2);
    for (u32 i = 0; i < h->outputs; i++) write_all(NUMBERS + out[i].at, out[i].size * 4);
  }
}
