// This file gives rand and random the sequences that they have on Linux with glibc. The generator is the additive one
// of BSD, x[i] = x[i-31] + x[i-3] by default, seeded by the generator of Park and Miller.
#include "internal.h"

enum { KINDS = 5, DEFAULT_KIND = 3 };
static const struct { unsigned bytes, length, lag; } kinds[KINDS] = {
    {8, 0, 0}, {32, 7, 3}, {64, 15, 1}, {128, 31, 3}, {256, 63, 1}};

// A generator lies in the array that the program has passed to initstate.
static struct generator {
  uint8_t kind, length, front, rear;
  uint32_t x[];
} *current;

static uint32_t congruential(uint32_t x) { return x * 1103515245 + 12345; }

// If it were inlined, a thread could keep a part of the generator in its variables at the end of its turn.
__attribute__((noinline)) static long draw(struct generator *g) {
  if (!g->length) return g->x[0] = congruential(g->x[0]) & INT32_MAX;
  uint32_t sum = g->x[g->front] += g->x[g->rear];
  if (++g->front == g->length) g->front = 0;
  if (++g->rear == g->length) g->rear = 0;
  return sum >> 1;
}

static void start(struct generator *g, int kind, unsigned seed) {
  *g = (struct generator){.kind = kind, .length = kinds[kind].length, .front = kinds[kind].lag};
  g->x[0] = seed ? seed : 1;
  for (int i = 1; i < g->length; i++) {
    int64_t next = 16807LL * (int32_t)g->x[i - 1] % INT32_MAX;
    g->x[i] = next < 0 ? next + INT32_MAX : next;
  }
  for (int i = 0; i < 10 * g->length; i++) draw(g);
  current = g;
}

static struct generator *generator(void) {
  static uint32_t initial[32];
  if (!current) start((struct generator *)initial, DEFAULT_KIND, 1);
  return current;
}

WEAK long random(void) { return draw(generator()); }
WEAK int rand(void) { return draw(generator()); }
WEAK void srandom(unsigned seed) { start(generator(), generator()->kind, seed); }
WEAK void srand(unsigned seed) { start(generator(), generator()->kind, seed); }

WEAK char *initstate(unsigned seed, char *state, size_t size) {
  char *previous = (char *)generator();
  for (int kind = KINDS - 1; kind >= 0; kind--) {
    if (size < kinds[kind].bytes) continue;
    start((struct generator *)state, kind, seed);
    return previous;
  }
  errno = EINVAL;
  return NULL;
}

WEAK char *setstate(char *state) {
  char *previous = (char *)generator();
  current = (struct generator *)state;
  return previous;
}

// The result has 11 bits of one step, and 10 bits of each of the next two.
WEAK int rand_r(unsigned *seed) {
  int result = 0;
  for (int step = 0; step < 3; step++) {
    *seed = congruential(*seed);
    result = result << 10 | (*seed >> 16 & (step ? 1023 : 2047));
  }
  return result;
}

// This equals the function of wasi-libc, but is bitcode; see extend.sh.
WEAK void srand48(long seed) { seed48((unsigned short[]){0x330e, seed, seed >> 16}); }
