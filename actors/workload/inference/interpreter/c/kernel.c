// This program executes the plan of a neural network (see actors/workload/inference/plan) for every sample on
// standard input, and writes the results to standard output. A sample is the concatenation of all
// inputs, and a result that of all outputs, as plan.Port describes. A plan without inputs runs once.
//
// With DECODER, this is the program for language models instead, which has only their steps. Their plan has the single
// step GENERATE, which reads and writes for itself.
#include "tensor.h"
#include "functions.h"
#include "temporary.h"
#include "products.h"
#include "depthwise.h"
#include "convolve.h"
#include "winograd.h"
#include "elements.h"
#include "widen.h"
#ifdef DECODER
#include "project.h"
#endif

// The size of a port is in words. The PIXELS bit in it marks an input of bytes, and the VARIABLE bit
// an output that is described by the Tensor at its address.
typedef struct { u32 at, size; } Port;
enum { PIXELS = 1u << 31, VARIABLE = 1u << 30 };

enum { COMBINE = 4, SOFTMAX, PROJECT = 14, GENERATE };

#define STEP(code, type, f) case code: if (words != sizeof(type) / 4) __builtin_trap(); f((const type *)args); break;
// step returns the number of following steps to skip.
static KERNEL u32 step(u32 code, u32 words, const u32 *args) {
  switch (code) {
#ifdef DECODER
  STEP(COMBINE, Combine, combine)
  STEP(SOFTMAX, Softmax, softmax)
  STEP(PROJECT, Project, project)
#else
  STEP(1, Convolve, convolve)
  STEP(2, Multiply, multiply)
  STEP(3, Copy, copy)
  STEP(COMBINE, Combine, combine)
  STEP(SOFTMAX, Softmax, softmax)
  STEP(6, Reduce, reduce)
  STEP(7, Pool, pool)
  STEP(8, Resample, resample)
  STEP(9, Select, select)
  case 10: return general((const Call *)args);
  STEP(11, Whole, convolve_whole)
  STEP(12, Winograd, convolve_winograd)
  STEP(13, Widen, widen)
#endif
  default: __builtin_trap();
  }
  return 0;
}

static inline const u32 *next_step(const u32 *s) { return s + 2 + s[1]; }
static inline int has_native_form(u32 code) { return code < 8 || code > 10; }

// compute_steps computes one step that has a native form, or else all steps up to the next one that has.
static KERNEL const u32 *compute_steps(const u32 *s, const u32 *end, u8 *stack) {
  if (has_native_form(s[0])) {
    step(s[0], s[1], s + 2);
    __builtin_memset(stack - STEP_STACK, 0, STEP_STACK);
    return next_step(s);
  }
  ONCE for (u32 skip = 0; s < end && (skip || !has_native_form(s[0])); s = next_step(s))
    skip = skip ? skip - 1 : step(s[0], s[1], s + 2);
  return s;
}

const u32 *offer_steps(const u32 *first, const u32 *end, u8 *stack); // in offer.S

// run_steps computes count steps. A native worker takes the fuel between two offers as the cost of the step between
// them, so that cost MUST NOT depend on addresses or on the values of tensors.
static KERNEL void run_steps(const u32 *s, u32 count) {
  const u32 *end = s;
  ONCE while (count--) end = next_step(end);
  u8 *stack = __builtin_frame_address(0);
  ONCE while ((s = offer_steps(s, end, stack)) < end) s = compute_steps(s, end, stack);
}

#ifdef DECODER
#include "decoder.h"
#include "sampling.h"
#include "generate.h"
#endif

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

static void write_output(const Port *out) {
  if (!(out->size & VARIABLE)) return write_all(1, NUMBERS + out->at, out->size * 4);
  const Tensor *t = (const Tensor *)(NUMBERS + out->at);
  write_all(1, &t->rank, 4 + 4 * t->rank);
  write_all(1, element(t, 0), elements(t) * width(t));
}

// take copies bytes from the first data segment, which interpreter.Program adds.
static void take(void *to, u32 at, u32 size) {
  __asm__ volatile("local.get %0\nlocal.get %1\nlocal.get %2\nmemory.init 0, 0" : : "r"(to), "r"(at), "r"(size) : "memory");
}
// read_plan loads the plan from the data segment. If the segment's magic word is FROM_FILE or
// FROM_STDIN, the plan is in a file that all jobs share, or precedes the samples. The segment is
// passive and is copied here because wasmtime is slower to instantiate a module with much
// initialised memory.
enum { FROM_FILE, FROM_STDIN };
static void read_plan(void) {
  Head h;
  take(&h, 0, sizeof h);
  if (h.magic == FROM_FILE && HEAD->magic) return; // The host has honoured shardy_shared_address.
  i32 file = 0, embedded = h.magic > FROM_STDIN;
  if (h.magic == FROM_FILE && path_open(3, 0, "data/plan", 9, 0, 2, 0, 0, &file)) __builtin_trap();
  if (!embedded && !read_all(file, &h, sizeof h)) __builtin_trap();
  if (h.work < sizeof h / 4 || h.work > ((__builtin_wasm_memory_size(0) << 16) - PLAN) / 4) __builtin_trap();
  *(Head *)PLAN = h;
  if (embedded) take((Head *)PLAN + 1, sizeof h, h.work * 4 - sizeof h);
  else if (!read_all(file, (Head *)PLAN + 1, h.work * 4 - sizeof h)) __builtin_trap();
}

__attribute__((export_name("shardy_shared_address"))) u32 shared_address(void) { return PLAN; }

// A variant computes samples of one size. Its input ports, output ports and steps start at "at".
typedef struct { u32 at, inputs, outputs, steps; } Variant;
#define VARIANTS ((const Variant *)(HEAD + 1))

static void check_variant(const Variant *v) {
  if (v->at + 2ull * ((u64)v->inputs + v->outputs) > HEAD->words) __builtin_trap();
  const Port *p = (const Port *)(NUMBERS + v->at);
  for (u32 i = 0; i < v->inputs + v->outputs; i++) into(p[i].at, p[i].size & ~(PIXELS | VARIABLE));
  const u32 *s = (const u32 *)(p + v->inputs + v->outputs), *end = (const u32 *)PLAN + HEAD->words;
  for (u32 i = 0; i < v->steps; i++, s += 2 + s[1]) if (end - s < 2 || s[1] > (u32)(end - s) - 2) __builtin_trap();
}

static void check_plan(void) {
  const Head *h = HEAD;
  u64 room = ((u64)__builtin_wasm_memory_size(0) << 16) - PLAN;
  if (h->magic != MAGIC || h->words > h->work || h->work > h->total || (u64)h->total * 4 > room || h->heap < h->work || h->heap + SLACK > h->total) __builtin_trap();
  if (!h->variants || sizeof *h + (u64)h->variants * sizeof(Variant) > 4ull * h->words) __builtin_trap();
  for (u32 i = 0; i < h->variants; i++) check_variant(VARIANTS + i);
}

// compute_sample reads a sample and writes its result. It returns false at the end of the input.
static int compute_sample(void) {
  f32 number = 0;
  if (HEAD->numbered_samples && !read_all(0, &number, 4)) return 0;
  if (!(number >= 0 && number < HEAD->variants)) __builtin_trap();
  const Variant *v = VARIANTS + (u32)number;
  const Port *in = (const Port *)(NUMBERS + v->at), *out = in + v->inputs;
  for (u32 i = 0; i < v->inputs; i++) if (!read_input(in + i)) {
    if (i || HEAD->numbered_samples) __builtin_trap(); // truncated sample
    return 0;
  }
  run_steps((const u32 *)(out + v->outputs), v->steps);
  if (HEAD->numbered_results) write_all(1, &number, 4);
  for (u32 i = 0; i < v->outputs; i++) write_output(out + i);
  return v->inputs || HEAD->numbered_samples;
}

__attribute__((export_name("_start"))) void start(void) {
  read_plan();
  check_plan();
#ifdef DECODER
  u32 *first = (u32 *)(NUMBERS + VARIANTS->at);
  if (!VARIANTS->inputs && !VARIANTS->outputs && VARIANTS->steps && first[0] == GENERATE) return generate((Decoder *)(first + 2));
#endif
  u32 sample = 0;
  do begin_sample(sample++);
  while (compute_sample());
}
