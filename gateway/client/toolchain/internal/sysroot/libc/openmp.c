// This file is a serial runtime for the code that clang generates for OpenMP. To ignore the pragmas instead would be
// wrong, because private variables would then be shared.
//
// A team has one member, unless the program has asked for more. It may then divide the work by their numbers without
// checking how many it got, so they all run, one after another. That is exact unless there are barriers. A member
// passes the first barrier of a region by calling the next member, but a second one would need a stack for each. In a
// program with barriers, the first member therefore does all the work for as long as nothing distinguishes it from the
// others, who are left out from its second barrier on. If it asks for the size of the team by then, the answer is one.
#include "internal.h"
#include <limits.h>
#include <omp.h>
#include <stdarg.h>

enum { MAX_SHARED = 64, MAX_MEMBERS = 1024 };

struct team {
  int level, size;
  int started;    // the number of members that have started
  bool complete;  // All members must run.
  bool adapts;    // The region has asked for the size, or has left a loop to the runtime.
  bool numbered;  // A member has asked for its number.
  int solo_loops; // the number of loops that the first member took before the team was complete
  bool alone;     // The first member has passed two barriers without the others, who can no longer follow.
  void *broadcast; // the first member's variables of a copyprivate clause
  void *body, **shared;
  int count;
};

static struct member {
  struct team *team;
  int number, loops, barriers;
  bool in_loop;
  bool shares_work; // It has met a loop or a single construct.
  bool has_chunk;   // The loop with the following bounds has yet to be handed out.
  int64_t lower, upper, stride;
} initial_member = {.team = &(struct team){.size = 1, .started = 1}}, *self = &initial_member;

static int default_size = 1, next_size;
static bool dynamic = true;
static bool told_one;  // The program may have sized its arrays for a team of one.
static bool told_more; // The program may have divided its work by omp_get_max_threads.

bool __shardy_has_barriers; // See barrier.c.

#define REMEDY "use the program's option for a single thread, or --env OMP_THREAD_LIMIT=1 if it does not rely on more"

static _Noreturn void fail_waiting(void) {
  __shardy_fail("OpenMP", "threads wait for each other, but a job runs its threads one after another; " REMEDY);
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

// run_next_member runs a member to its end. Members keep their thread-local variables from one region to the next.
static void run_next_member(struct team *team) {
  static char *locals[MAX_MEMBERS];
  struct member *caller = self, member = {.team = team, .number = team->started++};
  int n = member.number;
  if (n && !locals[n]) locals[n] = __shardy_new_locals();
  char *callers_locals = n ? __shardy_use_locals(locals[n]) : NULL;
  self = &member;
  call(team->body, team->count, team->shared);
  self = caller;
  if (n) __shardy_use_locals(callers_locals);
}

// meet brings the other members of a complete team to the barriers that this one has reached.
static void meet(void) {
  struct team *team = self->team;
  if (team->size == 1 || !team->complete || !self->barriers) return;
  if (self->barriers > 1) fail_waiting();
  if (team->started < team->size) run_next_member(team);
}

static void complete_team(void) {
  self->team->complete = true;
  meet();
}

struct region {
  struct member member, *outer;
  struct team team;
};

void __kmpc_serialized_parallel(void *at, int id) {
  struct region *r = __shardy_allocate(sizeof *r);
  *r = (struct region){.member.team = &r->team, .outer = self, .team = {.level = self->team->level + 1, .size = 1}};
  self = &r->member;
  next_size = 0;
}

void __kmpc_end_serialized_parallel(void *at, int id) {
  struct region *r = (struct region *)self;
  self = r->outer;
  free(r);
}

static int limited(int size) { return size > 1 && size > omp_get_thread_limit() ? omp_get_thread_limit() : size; }

void __kmpc_fork_call(void *at, int count, void *body, ...) {
  int size = self->team->level ? 1 : limited(next_size ?: default_size);
  next_size = 0;
  if (count >= MAX_SHARED) __shardy_fail("OpenMP", "a region shares more than 63 variables; build without -fopenmp");
  if (size > MAX_MEMBERS) __shardy_fail("OpenMP", "a team has more than 1,024 threads");
  void *shared[MAX_SHARED];
  va_list arguments;
  va_start(arguments, body);
  for (int i = 0; i < count; i++) shared[i] = va_arg(arguments, void *);
  va_end(arguments);
  struct team team = {
      .level = self->team->level + 1, .size = told_one ? 1 : size, .complete = told_more || !__shardy_has_barriers,
      .body = body, .shared = shared, .count = count,
  };
  while (team.started < team.size && !team.alone) run_next_member(&team);
  if (team.size < size && team.numbered && !team.adapts)
    __shardy_fail("OpenMP", "a region may divide its work among several threads, but could have only one; " REMEDY);
}

// A barrier that follows no shared work is meant for what each member has done by itself.
void __shardy_barrier(void) {
  self->barriers += self->barriers < 2;
  self->team->alone = self->barriers > 1;
  self->team->complete |= !self->shares_work;
  meet();
}

// The first member has run the single construct, and must keep its values until the others have copied them.
void __shardy_copy_private(void *data, void (*copy)(void *to, void *from)) {
  if (self->number)
    copy(data, self->team->broadcast);
  else
    self->team->broadcast = data;
  self->team->complete = true;
  __shardy_barrier();
}

// begin_loop reports whether the members divide a loop. Otherwise the first one takes all of it.
static bool begin_loop(void) {
  struct team *team = self->team;
  team->adapts = self->in_loop = self->shares_work = true;
  if (!team->complete && !self->number) team->solo_loops++;
  return self->loops++ >= team->solo_loops && team->size > 1;
}

// A share is a member's first chunk of a loop, whose iterations the compiler has numbered from 0.
struct share {
  uint64_t first, count, stride;
  bool last; // The member has the last iteration.
};

// static_share divides a loop as GCC's runtime does.
static struct share static_share(int schedule, uint64_t iterations, int64_t chunk) {
  enum { CHUNKED = 33, KIND = 0xff };
  uint64_t size = self->team->size, n = self->number;
  if (iterations == size && !self->barriers) complete_team(); // The loop may be one over the members.
  if (!begin_loop()) return (struct share){n ? iterations : 0, n ? 0 : iterations, iterations, !n};
  if ((schedule & KIND) == CHUNKED) {
    uint64_t count = chunk < 1 ? 1 : chunk < iterations ? chunk : iterations;
    uint64_t first = n * count < iterations ? n * count : iterations;
    uint64_t stride = size * count < iterations ? size * count : iterations;
    return (struct share){first, first < iterations ? count : 0, stride, (iterations - 1) / count % size == n};
  }
  uint64_t longer = iterations % size, count = iterations / size + (n < longer);
  uint64_t first = n * (iterations / size) + (n < longer ? n : longer);
  return (struct share){first, count, iterations, count && first + count == iterations};
}

// The first member gets all iterations of a dynamic loop as one chunk.
#define LOOPS(suffix, T, S)                                                                                          \
  void __kmpc_for_static_init_##suffix(void *at, int id, int schedule, int *last, T *lower, T *upper, S *stride,     \
                                       S step, S chunk) {                                                            \
    struct share s = static_share(schedule, (uint64_t)(*upper - *lower) + 1, chunk);                                 \
    *last = s.last;                                                                                                  \
    *stride = s.stride;                                                                                              \
    *lower += s.first;                                                                                               \
    *upper = *lower + s.count - 1;                                                                                   \
  }                                                                                                                  \
  void __kmpc_dispatch_init_##suffix(void *at, int id, int schedule, T lower, T upper, S stride, S chunk) {          \
    begin_loop();                                                                                                    \
    self->has_chunk = !self->number;                                                                                 \
    self->lower = lower;                                                                                             \
    self->upper = upper;                                                                                             \
    self->stride = stride;                                                                                           \
  }                                                                                                                  \
  int __kmpc_dispatch_next_##suffix(void *at, int id, int *last, T *lower, T *upper, S *stride) {                    \
    self->in_loop = self->has_chunk;                                                                                 \
    if (!self->has_chunk) return false;                                                                              \
    self->has_chunk = false;                                                                                         \
    *last = true;                                                                                                    \
    *lower = self->lower;                                                                                            \
    *upper = self->upper;                                                                                            \
    *stride = self->stride;                                                                                          \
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
void __kmpc_for_static_fini(void *at, int id) { self->in_loop = false; }
void __kmpc_dispatch_deinit(void *at, int id) {}
void __kmpc_flush(void *at) {}
int __kmpc_master(void *at, int id) { return !self->number; }
void __kmpc_end_master(void *at, int id) {}
int __kmpc_single(void *at, int id) {
  self->shares_work = true;
  return !self->number;
}
void __kmpc_end_single(void *at, int id) {}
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
  struct team *team = self->team;
  bool may_shrink = dynamic && !told_more && team->started == 1 && self->loops == team->solo_loops;
  if (__shardy_has_barriers && team->size > 1 && may_shrink) {
    __shardy_note("OpenMP", "teams have one thread, although the program has asked for more");
    told_one = true;
    team->size = 1;
  }
  team->adapts = true;
  complete_team();
  return team->size;
}

// Within a loop, the number only selects a member's own buffer, because any member may get any iteration.
WEAK int omp_get_thread_num(void) {
  self->team->numbered = true;
  if (!self->in_loop) complete_team();
  return self->number;
}

WEAK int omp_get_thread_limit(void) {
  int limit = atoi(getenv("OMP_THREAD_LIMIT") ?: "0");
  return limit > 0 ? limit : INT_MAX;
}

WEAK int omp_get_max_threads(void) {
  int size = told_one ? 1 : limited(default_size);
  told_more |= size > 1;
  return size;
}

WEAK void omp_set_num_threads(int size) { default_size = size > 0 ? size : 1; }
WEAK int omp_get_num_procs(void) { return 1; }
WEAK int omp_in_parallel(void) { return self->team->size > 1; }
WEAK int omp_get_level(void) { return self->team->level; }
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
