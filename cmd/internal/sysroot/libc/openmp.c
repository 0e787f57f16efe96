// This file is a serial runtime for the code that clang generates for OpenMP. To ignore the pragmas instead would be
// wrong, because private variables would then be shared.
//
// A team has one member, unless the program has asked for more. It may then divide the work by their numbers without
// checking how many it got, so they all run, one after another. Such a team shrinks to one if its first member shows
// that the size does not matter: by asking for it, or by leaving the division of a loop to the runtime.
#include "internal.h"
#include <limits.h>
#include <omp.h>
#include <stdarg.h>

enum { MAX_SHARED = 64, MAX_MEMBERS = 1024 };

static struct team {
  int level, size, member;
  bool knows_member; // The first member has asked for its number.
  bool knows_size;   // A member was told a size above one.
  bool adapts;       // The region has asked for the size, or has left a loop to the runtime.
  bool has_loop;     // The loop with the following bounds has yet to be handed out.
  int64_t lower, upper, stride;
} outermost = {.size = 1}, *team = &outermost;

static int default_size = 1, next_size;
static bool dynamic = true;
static bool told_one; // The program may have sized its arrays for a team of one.

static _Noreturn void fail_waiting(void) {
  __shardy_fail("OpenMP", "threads wait for each other, but a job runs its threads one after another; "
                          "use the program's option for a single thread");
}

static void shrink(void) {
  if (team->member || team->knows_size) fail_waiting();
  team->size = 1;
}

// A call must have the exact type of the function, which has a parameter for each shared variable. LIST_n(F, i) expands
// F for n indexes from i, and the CASES macros enumerate the counts by their binary digits.
#define LIST_0(F, i)
#define LIST_1(F, i) , F(i)
#define LIST_2(F, i) LIST_1(F, i) LIST_1(F, i + 1)
#define LIST_4(F, i) LIST_2(F, i) LIST_2(F, i + 2)
#define LIST_8(F, i) LIST_4(F, i) LIST_4(F, i + 4)
#define LIST_16(F, i) LIST_8(F, i) LIST_8(F, i + 8)
#define LIST_32(F, i) LIST_16(F, i) LIST_16(F, i + 16)
#define LIST(F, a, b, c, d, e, f)                                         \
  LIST_##a(F, 0) LIST_##b(F, a) LIST_##c(F, a + b) LIST_##d(F, a + b + c) \
  LIST_##e(F, a + b + c + d) LIST_##f(F, a + b + c + d + e)
#define TYPE(i) void *
#define VALUE(i) shared[i]
#define CASE(a, b, c, d, e, f) \
  case a + b + c + d + e + f:  \
    return ((void (*)(int *, int *LIST(TYPE, a, b, c, d, e, f)))body)(&id, &id LIST(VALUE, a, b, c, d, e, f));
#define CASES_2(...) CASE(0, __VA_ARGS__) CASE(1, __VA_ARGS__)
#define CASES_4(...) CASES_2(0, __VA_ARGS__) CASES_2(2, __VA_ARGS__)
#define CASES_8(...) CASES_4(0, __VA_ARGS__) CASES_4(4, __VA_ARGS__)
#define CASES_16(...) CASES_8(0, __VA_ARGS__) CASES_8(8, __VA_ARGS__)
#define CASES_32(...) CASES_16(0, __VA_ARGS__) CASES_16(16, __VA_ARGS__)

static void call(void *body, int count, void **shared) {
  int id = 0;
  switch (count) { CASES_32(0) CASES_32(32) }
}

// The members of an outermost team keep their thread-local variables from one region to the next.
static void swap_locals(void) {
  static char *locals[MAX_MEMBERS];
  if (!team->member) return;
  if (!locals[team->member]) locals[team->member] = __shardy_new_locals();
  __shardy_swap_locals(locals[team->member]);
}

struct region {
  struct team team, *outer;
};

void __kmpc_serialized_parallel(void *at, int id) {
  struct region *r = __shardy_allocate(sizeof *r);
  *r = (struct region){.team = {.level = team->level + 1, .size = 1}, .outer = team};
  team = &r->team;
  next_size = 0;
}

void __kmpc_end_serialized_parallel(void *at, int id) {
  struct region *r = (struct region *)team;
  team = r->outer;
  free(r);
}

void __kmpc_fork_call(void *at, int count, void *body, ...) {
  int size = team->level ? 1 : next_size ?: default_size;
  if (count >= MAX_SHARED) __shardy_fail("OpenMP", "a region shares more than 63 variables; build without -fopenmp");
  if (size > MAX_MEMBERS) __shardy_fail("OpenMP", "a team has more than 1,024 threads");
  void *shared[MAX_SHARED];
  va_list arguments;
  va_start(arguments, body);
  for (int i = 0; i < count; i++) shared[i] = va_arg(arguments, void *);
  va_end(arguments);
  __kmpc_serialized_parallel(at, 0);
  for (team->size = told_one ? 1 : size; team->member < team->size; team->member++) {
    swap_locals();
    call(body, count, shared);
    swap_locals();
  }
  if (team->size < size && team->knows_member && !(team->adapts && dynamic))
    __shardy_fail("OpenMP", "a region may divide its work among several threads, but could have only one; "
                            "use the program's option for a single thread");
  __kmpc_end_serialized_parallel(at, 0);
}

void __kmpc_barrier(void *at, int id) {
  if (team->size > 1 && team->knows_member) fail_waiting();
  shrink();
}

// The only member gets all iterations of a loop as one chunk.
static void take_loop(void) {
  shrink();
  team->adapts = true;
}

#define LOOPS(suffix, T, S)                                                                                          \
  void __kmpc_for_static_init_##suffix(void *at, int id, int schedule, int *last, T *lower, T *upper, S *stride,     \
                                       S step, S chunk) {                                                            \
    take_loop();                                                                                                     \
    *last = true;                                                                                                    \
    *stride = *upper - *lower + 1;                                                                                   \
  }                                                                                                                  \
  void __kmpc_dispatch_init_##suffix(void *at, int id, int schedule, T lower, T upper, S stride, S chunk) {          \
    take_loop();                                                                                                     \
    team->has_loop = true;                                                                                           \
    team->lower = lower;                                                                                             \
    team->upper = upper;                                                                                             \
    team->stride = stride;                                                                                           \
  }                                                                                                                  \
  int __kmpc_dispatch_next_##suffix(void *at, int id, int *last, T *lower, T *upper, S *stride) {                    \
    if (!team->has_loop) return false;                                                                               \
    team->has_loop = false;                                                                                          \
    *last = true;                                                                                                    \
    *lower = team->lower;                                                                                            \
    *upper = team->upper;                                                                                            \
    *stride = team->stride;                                                                                          \
    return true;                                                                                                     \
  }                                                                                                                  \
  void __kmpc_dispatch_fini_##suffix(void *at, int id) {}

LOOPS(4, int32_t, int32_t)
LOOPS(4u, uint32_t, int32_t)
LOOPS(8, int64_t, int64_t)
LOOPS(8u, uint64_t, int64_t)

int __kmpc_global_thread_num(void *at) { return 0; }
void __kmpc_push_num_threads(void *at, int id, int size) { next_size = size > 0 ? size : 1; }
void __kmpc_push_proc_bind(void *at, int id, int policy) {}
void __kmpc_for_static_fini(void *at, int id) {}
void __kmpc_dispatch_deinit(void *at, int id) {}
void __kmpc_flush(void *at) {}
int __kmpc_master(void *at, int id) { return !team->member; }
void __kmpc_end_master(void *at, int id) {}
int __kmpc_single(void *at, int id) { return !team->member; }
void __kmpc_end_single(void *at, int id) {}
void __kmpc_copyprivate(void *at, int id, size_t size, void *data, void *copy, int did) { __kmpc_barrier(at, id); }
void __kmpc_ordered(void *at, int id) {}
void __kmpc_end_ordered(void *at, int id) {}
void __kmpc_critical(void *at, int id, void *name) {}
void __kmpc_end_critical(void *at, int id, void *name) {}

// The result 1 tells the member to add its part to the result itself.
int __kmpc_reduce(void *at, int id, int count, size_t size, void *data, void *combine, void *name) { return 1; }
int __kmpc_reduce_nowait(void *at, int id, int count, size_t size, void *data, void *combine, void *name) { return 1; }
void __kmpc_end_reduce(void *at, int id, void *name) {}
void __kmpc_end_reduce_nowait(void *at, int id, void *name) {}

// A task runs when it is created, which satisfies all dependencies. The compiler defines the layout of struct task.
struct task {
  void *shared;
  int (*body)(int, struct task *);
  int part;
  int (*destroy)(int, struct task *);
};

// The header precedes a task. An untied task submits itself again for each of its parts.
struct header { _Alignas(16) bool has_destructors, running, resubmitted; };
static struct header *header_of(struct task *t) { return (struct header *)t - 1; }

struct task *__kmpc_omp_task_alloc(void *at, int id, int flags, size_t size, size_t shared_size, void *body) {
  enum { DESTRUCTORS = 8 };
  size = __builtin_align_up(size, _Alignof(struct header));
  struct header *h = __shardy_allocate(sizeof *h + size + shared_size);
  h->has_destructors = flags & DESTRUCTORS;
  struct task *t = (struct task *)(h + 1);
  t->shared = (char *)t + size;
  t->body = body;
  return t;
}

void __kmpc_omp_task_begin_if0(void *at, int id, struct task *t) { header_of(t)->running = true; }

void __kmpc_omp_task_complete_if0(void *at, int id, struct task *t) {
  struct header *h = header_of(t);
  h->running = true;
  while (h->resubmitted) {
    h->resubmitted = false;
    t->body(id, t);
  }
  if (h->has_destructors) t->destroy(id, t);
  free(h);
}

int __kmpc_omp_task(void *at, int id, struct task *t) {
  header_of(t)->resubmitted = true;
  if (!header_of(t)->running) __kmpc_omp_task_complete_if0(at, id, t);
  return 0;
}

int __kmpc_omp_task_with_deps(void *at, int id, struct task *t, int count, void *list, int more, void *others) {
  return __kmpc_omp_task(at, id, t);
}

void __kmpc_omp_taskwait_deps_51(void *at, int id, int count, void *list, int more, void *others, int nowait) {}
int __kmpc_omp_taskwait(void *at, int id) { return 0; }
int __kmpc_omp_taskyield(void *at, int id, int part) { return 0; }
void __kmpc_taskgroup(void *at, int id) {}
void __kmpc_end_taskgroup(void *at, int id) {}

WEAK int omp_get_num_threads(void) {
  if (dynamic && !team->member && team->size > 1) {
    __shardy_note("OpenMP", "teams have one thread, although the program has asked for more");
    told_one = true;
    shrink();
  }
  team->adapts = true;
  team->knows_size = team->size > 1;
  return team->size;
}

WEAK int omp_get_thread_num(void) {
  team->knows_member = true;
  return team->member;
}

WEAK void omp_set_num_threads(int size) { default_size = size > 0 ? size : 1; }
WEAK int omp_get_max_threads(void) { return told_one ? 1 : default_size; }
WEAK int omp_get_thread_limit(void) { return MAX_MEMBERS; }
WEAK int omp_get_num_procs(void) { return 1; }
WEAK int omp_in_parallel(void) { return team->size > 1; }
WEAK int omp_get_level(void) { return team->level; }
WEAK void omp_set_dynamic(int allowed) { dynamic = allowed; }
WEAK int omp_get_dynamic(void) { return dynamic; }
WEAK void omp_set_nested(int allowed) {}
WEAK int omp_get_nested(void) { return false; }
WEAK void omp_set_max_active_levels(int levels) {}
WEAK void omp_set_schedule(omp_sched_t kind, int chunk) {}
WEAK double omp_get_wtime(void) { return (double)__shardy_now() / NANOSECONDS; }
WEAK double omp_get_wtick(void) { return 1e-6; }

WEAK void omp_init_lock(omp_lock_t *l) { l->__depth = 0; }
WEAK void omp_destroy_lock(omp_lock_t *l) {}
WEAK void omp_unset_lock(omp_lock_t *l) { l->__depth = 0; }
WEAK int omp_test_lock(omp_lock_t *l) { return l->__depth ? false : ++l->__depth; }
WEAK void omp_set_lock(omp_lock_t *l) {
  if (!omp_test_lock(l)) fail_waiting();
}

WEAK void omp_init_nest_lock(omp_nest_lock_t *l) { l->__depth = 0; }
WEAK void omp_destroy_nest_lock(omp_nest_lock_t *l) {}
WEAK void omp_set_nest_lock(omp_nest_lock_t *l) { l->__depth++; }
WEAK void omp_unset_nest_lock(omp_nest_lock_t *l) { l->__depth--; }
WEAK int omp_test_nest_lock(omp_nest_lock_t *l) { return ++l->__depth; }
