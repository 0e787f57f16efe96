// The memory layout of a plan, and the WASI calls for reading samples and writing results.
#pragma once

typedef unsigned char u8;
typedef unsigned int u32;
typedef int i32;
typedef unsigned long long u64;
typedef long long i64;
typedef float f32;
typedef double f64;
typedef f32 v4 __attribute__((vector_size(16)));
typedef i32 m4 __attribute__((vector_size(16)));
typedef f32 loose __attribute__((vector_size(16), aligned(4)));

#define LOAD(p) ((v4)*(const loose *)(p))
#define STORE(p, v) (*(loose *)(p) = (v))
#define EVERY(x) ({ f32 every_ = (x); (v4){every_, every_, every_, every_}; })
#define FULLY _Pragma("clang loop unroll(full)")
#define KERNEL __attribute__((noinline))
#define INLINE inline __attribute__((always_inline))
#define ONCE _Pragma("clang loop unroll(disable)")

enum { PLAN = 4 << 20, MAGIC = 0x324e4853, SLACK = 16 }; // PLAN is the address of the plan; planAt in kernel.go

// Addresses in a plan are in 32-bit words from its start. The header is followed by the table of
// variants, their ports and steps, the weights, the working memory, and the heap for tensors whose
// shape depends on the sample. A numbered sample or result starts with the number of its variant.
typedef struct { u32 magic, words, work, total, variants, numbered_samples, numbered_results, heap; } Head;
#define HEAD ((const Head *)PLAN)
#define NUMBERS ((f32 *)PLAN)

static inline u32 fewer(u32 a, u32 b) { return a < b ? a : b; }
static inline u32 divide_up(u32 n, u32 unit) { return (n + unit - 1) / unit; }
static inline u32 round_up(u32 n, u32 unit) { return divide_up(n, unit) * unit; }

static inline u64 times(u64 a, u64 b) { // traps on sizes that cannot fit in memory
  if (b && a > (1ull << 32) / b) __builtin_trap();
  return a * b;
}
static inline const f32 *from(u32 at, u64 n) {
  if (at + n + SLACK > HEAD->total) __builtin_trap();
  return NUMBERS + at;
}
static inline f32 *into(u32 at, u64 n) {
  if (at < HEAD->work) __builtin_trap();
  return (f32 *)from(at, n);
}

typedef struct { void *at; u32 size; } Bytes;
#define WASI(name) __attribute__((import_module("wasi_snapshot_preview1"), import_name(name)))
WASI("fd_read") i32 fd_read(i32 file, const Bytes *list, u32 n, u32 *done);
WASI("path_open") i32 path_open(i32 folder, u32 links, const char *path, u32 n, u32 make, u64 rights, u64 inherit, u32 flags, i32 *file);
WASI("fd_write") i32 fd_write(i32 file, const Bytes *list, u32 n, u32 *done);
WASI("proc_exit") _Noreturn void proc_exit(i32 status);

// read_all reads exactly size bytes. It returns false at the end of the input.
static inline int read_all(i32 file, void *to, u32 size) {
  u32 have = 0, n;
  while (have < size) {
    Bytes b = {(u8 *)to + have, size - have};
    if (fd_read(file, &b, 1, &n)) __builtin_trap();
    if (!n) break;
    have += n;
  }
  if (have && have < size) __builtin_trap(); // truncated sample
  return have == size;
}
static inline void write_all(i32 file, const void *from, u32 size) {
  for (u32 done = 0, n; done < size; done += n) {
    Bytes b = {(u8 *)from + done, size - done};
    if (fd_write(file, &b, 1, &n) || !n) __builtin_trap();
  }
}
