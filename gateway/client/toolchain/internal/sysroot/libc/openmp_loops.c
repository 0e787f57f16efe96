// This file divides the loops of OpenMP among the members of a team.
#include "openmp.h"

// These are the compiler's numbers of the schedules. An ordered loop adds ORDERED, and the bits above KIND are hints.
enum { CHUNKED = 33, STATIC, DYNAMIC, GUIDED, RUNTIME, AUTOMATIC, ORDERED = 32, KIND = 0xff };

WEAK void omp_set_schedule(omp_sched_t kind, int chunk) {
  __shardy_member()->settings.schedule = kind & KIND;
  __shardy_member()->settings.chunk = chunk;
}

static uint64_t min(uint64_t a, uint64_t b) { return a < b ? a : b; }

// static_share divides a loop as GCC's runtime does.
static struct share static_share(int kind, uint64_t iterations, int64_t chunk) {
  uint64_t size = omp_get_num_threads(), n = omp_get_thread_num();
  if (kind == CHUNKED && iterations) {
    uint64_t count = chunk < 1 ? 1 : min(chunk, iterations), first = min(n * count, iterations);
    return (struct share){first, first < iterations ? count : 0, min(size * count, iterations), (iterations - 1) / count % size == n};
  }
  uint64_t longer = iterations % size, count = iterations / size + (n < longer);
  uint64_t first = n * (iterations / size) + min(n, longer);
  return (struct share){first, count, iterations, count && first + count == iterations};
}

static void begin_loop(int schedule, int64_t lower, int64_t step, uint64_t iterations, int64_t chunk) {
  struct member *self = __shardy_member();
  bool ordered = (schedule & KIND) >= CHUNKED + ORDERED;
  int kind = (schedule & KIND) - (ordered ? ORDERED : 0);
  if (kind == RUNTIME) {
    omp_sched_t chosen = self->settings.schedule;
    chunk = self->settings.chunk;
    kind = chosen == omp_sched_static ? (chunk > 0 ? CHUNKED : STATIC) : chosen == omp_sched_guided ? GUIDED : DYNAMIC;
  }
  if (kind == AUTOMATIC || self->team->size == 1) kind = STATIC;
  self->loop = (struct loop){
      .kind = kind, .lower = lower, .step = step, .iterations = iterations, .chunk = chunk < 1 ? 1 : chunk,
      .start = self->dynamic_iterations, .ordered_start = self->ordered_iterations,
  };
  if (kind <= STATIC) self->loop.share = static_share(kind, iterations, chunk);
  if (kind > STATIC) self->dynamic_iterations += iterations;
  if (ordered) self->ordered_iterations += iterations;
}

// next_chunk returns a share without iterations at the end of the loop.
static struct share next_chunk(struct member *self) {
  struct loop *l = &self->loop;
  struct share s = l->share;
  if (l->kind > STATIC) {
    s.first = self->team->handed_out - l->start;
    s.count = l->chunk;
  }
  uint64_t left = l->iterations - min(s.first, l->iterations), guided = (left + self->team->size - 1) / self->team->size;
  s.count = min(l->kind == GUIDED && guided > s.count ? guided : s.count, left);
  s.last = s.first + s.count == l->iterations;
  if (l->kind > STATIC) self->team->handed_out += s.count;
  l->share.first += l->share.stride;
  l->ticket = l->ordered_start + s.first;
  return s;
}

// T is the type of the loop's variable, S its signed form, and U its unsigned one.
#define LOOPS(suffix, T, S, U)                                                                                                   \
  void __kmpc_for_static_init_##suffix(void *at, int id, int schedule, int *last, T *lower, T *upper, S *stride, S step, S chunk) { \
    struct share s = static_share(schedule & KIND, (U)((U)*upper - (U)*lower + 1), chunk);                                       \
    *last = s.last;                                                                                                              \
    *stride = s.stride;                                                                                                          \
    *lower += s.first;                                                                                                           \
    *upper = *lower + s.count - 1;                                                                                               \
  }                                                                                                                              \
  void __kmpc_dispatch_init_##suffix(void *at, int id, int schedule, T lower, T upper, S step, S chunk) {                        \
    T from = step > 0 ? lower : upper, to = step > 0 ? upper : lower;                                                            \
    begin_loop(schedule, lower, step, to < from ? 0 : ((U)to - (U)from) / (U)(step > 0 ? step : -step) + 1ULL, chunk);           \
  }                                                                                                                              \
  int __kmpc_dispatch_next_##suffix(void *at, int id, int *last, T *lower, T *upper, S *step) {                                  \
    struct member *self = __shardy_member();                                                                                     \
    struct share s = next_chunk(self);                                                                                           \
    if (!s.count) return false;                                                                                                  \
    *last = s.last;                                                                                                              \
    *step = self->loop.step;                                                                                                     \
    *lower = self->loop.lower + s.first * self->loop.step;                                                                       \
    *upper = *lower + (s.count - 1) * self->loop.step;                                                                           \
    return true;                                                                                                                 \
  }                                                                                                                              \
  void __kmpc_dispatch_fini_##suffix(void *at, int id) { end_ordered_iteration(); }

void __kmpc_ordered(void *at, int id) {
  struct member *self = __shardy_member();
  while (self->team->size > 1 && self->team->turn != self->loop.ticket) __shardy_wait("OpenMP", &self->team->ordered, FOREVER, 0);
}

// The turn passes after the whole iteration, which need not have run its ordered region.
static void end_ordered_iteration(void) {
  struct member *self = __shardy_member();
  __kmpc_ordered(NULL, 0);
  self->loop.ticket++;
  self->team->turn++;
  __shardy_wake(&self->team->ordered, true);
}

LOOPS(4, int32_t, int32_t, uint32_t)
LOOPS(4u, uint32_t, int32_t, uint32_t)
LOOPS(8, int64_t, int64_t, uint64_t)
LOOPS(8u, uint64_t, int64_t, uint64_t)

void __kmpc_for_static_fini(void *at, int id) {}
void __kmpc_dispatch_deinit(void *at, int id) {}
void __kmpc_end_ordered(void *at, int id) {}
