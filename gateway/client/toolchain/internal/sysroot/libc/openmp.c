// This file has the teams of OpenMP, and their synchronisation. A team has one member, unless the program or its environment
// asks for more. The first member is the thread that begins the region, and keeps the others for its next one.
#include "openmp.h"
#include <limits.h>
#include <stdarg.h>

enum { MAX_SHARED = 64, MAX_MEMBERS = 1024 };

static _Thread_local struct member *current, initial_member;
static _Thread_local struct team initial_team = {.size = 1};
static _Thread_local int next_size;

struct member *__shardy_member(void) {
  if (current) return current;
  initial_member.team = &initial_team;
  return &initial_member;
}

static struct team *current_team(void) { return __shardy_member()->team; }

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

void __kmpc_barrier(void *at, int id) {
  if (current_team()->size > 1) pthread_barrier_wait(&current_team()->barrier);
}

// run_member returns when all members have ended. The others no longer use the team then.
static void run_member(struct team *team, int number) {
  struct member *outer = current, member = {.team = team, .number = number, .settings = team->settings};
  current = &member;
  call(team->body, team->count, team->shared);
  __kmpc_barrier(NULL, 0);
  current = outer;
}

// A worker is always the same member, so that it keeps its thread-private variables.
struct worker {
  struct worker *next;
  int number;
  struct team *team; // the next one to join
  bool dismissed;
  struct queue idle;
};

static _Thread_local struct worker *workers;

static void *serve(void *worker) {
  struct worker *w = worker;
  while (!w->dismissed) {
    struct team *team = w->team;
    w->team = NULL;
    if (team)
      run_member(team, w->number);
    else
      __shardy_wait("OpenMP", &w->idle, FOREVER, 0);
  }
  free(w);
  return NULL;
}

static void dismiss_workers(void *unused) {
  for (; workers; workers = workers->next) {
    workers->dismissed = true;
    __shardy_wake(&workers->idle, true);
  }
}

static struct worker *new_worker(int number) {
  if (!workers) __cxa_thread_atexit(dismiss_workers, NULL, NULL);
  struct worker *w = __shardy_allocate(sizeof *w);
  w->number = number;
  size_t stack = __shardy_stack_setting("OMP_STACKSIZE") ?: __shardy_stack_size(NULL);
  if (__shardy_create(&(pthread_t){0}, stack, true, serve, w)) __shardy_fail("out of memory", "raise --memory");
  return w;
}

static void assign_workers(struct team *team) {
  struct worker **link = &workers;
  for (int number = 1; number < team->size; number++, link = &(*link)->next) {
    if (!*link) *link = new_worker(number);
    (*link)->team = team;
    __shardy_wake(&(*link)->idle, true);
  }
}

static struct team new_team(int size) {
  struct team *outer = current_team(), team = {.size = size, .level = outer->level + 1, .active = outer->active || size > 1};
  team.settings = __shardy_member()->settings;
  pthread_barrier_init(&team.barrier, NULL, size);
  next_size = 0;
  return team;
}

static int limited(int size) { return size < omp_get_thread_limit() ? size : omp_get_thread_limit(); }

void __kmpc_fork_call(void *at, int count, void *body, ...) {
  if (count >= MAX_SHARED) __shardy_fail("OpenMP", "a region shares more than 63 variables; build without -fopenmp");
  void *shared[MAX_SHARED];
  va_list arguments;
  va_start(arguments, body);
  for (int i = 0; i < count; i++) shared[i] = va_arg(arguments, void *);
  va_end(arguments);
  struct team team = new_team(omp_in_parallel() ? 1 : next_size ? limited(next_size) : omp_get_max_threads());
  if (team.size > MAX_MEMBERS) __shardy_fail("OpenMP", "a team has more than 1,024 threads");
  team.body = body;
  team.shared = shared;
  team.count = count;
  assign_workers(&team);
  run_member(&team, 0);
}

// A region is one whose body the program calls itself.
struct region {
  struct member member, *outer;
  struct team team;
};

void __kmpc_serialized_parallel(void *at, int id) {
  struct region *r = __shardy_allocate(sizeof *r);
  *r = (struct region){.member.team = &r->team, .outer = current, .team = new_team(1)};
  r->member.settings = r->team.settings;
  current = &r->member;
}

void __kmpc_end_serialized_parallel(void *at, int id) {
  struct region *r = (struct region *)current;
  current = r->outer;
  free(r);
}

int __kmpc_single(void *at, int id) {
  struct member *self = __shardy_member();
  self->singles++;
  if (self->singles <= self->team->singles) return false;
  self->team->singles++;
  return true;
}

void __kmpc_copyprivate(void *at, int id, size_t size, void *data, void (*copy)(void *to, void *from), int is_source) {
  if (is_source) current_team()->broadcast = data;
  __kmpc_barrier(at, id);
  if (!is_source) copy(data, current_team()->broadcast);
  __kmpc_barrier(at, id);
}

int __kmpc_global_thread_num(void *at) { return 0; }
void __kmpc_push_num_threads(void *at, int id, int size) { next_size = size > 0 ? size : 1; }
void __kmpc_push_proc_bind(void *at, int id, int policy) {}
void __kmpc_flush(void *at) {}
int __kmpc_master(void *at, int id) { return !omp_get_thread_num(); }
void __kmpc_end_master(void *at, int id) {}
int __kmpc_masked(void *at, int id, int number) { return omp_get_thread_num() == number; }
void __kmpc_end_masked(void *at, int id) {}
void __kmpc_end_single(void *at, int id) {}
void __kmpc_critical(void *at, int id, int *lock) { __shardy_lock(lock); }
void __kmpc_critical_with_hint(void *at, int id, int *lock, int hint) { __shardy_lock(lock); }
void __kmpc_end_critical(void *at, int id, int *lock) { __shardy_unlock(lock); }

// Cancellation is disabled, as it is by default.
int __kmpc_cancel(void *at, int id, int kind) { return false; }
int __kmpc_cancellationpoint(void *at, int id, int kind) { return false; }

int __kmpc_cancel_barrier(void *at, int id) {
  __kmpc_barrier(at, id);
  return false;
}

// The result 1 tells the member to add its part to the result itself.
int __kmpc_reduce_nowait(void *at, int id, int count, size_t size, void *data, void *combine, int *lock) {
  __shardy_lock(lock);
  return 1;
}

int __kmpc_reduce(void *at, int id, int count, size_t size, void *data, void *combine, int *lock) {
  return __kmpc_reduce_nowait(at, id, count, size, data, combine, lock);
}

void __kmpc_end_reduce_nowait(void *at, int id, int *lock) { __shardy_unlock(lock); }

void __kmpc_end_reduce(void *at, int id, int *lock) {
  __shardy_unlock(lock);
  __kmpc_barrier(at, id);
}

static int setting(const char *name, int usual) {
  int value = atoi(getenv(name) ?: "0");
  return value > 0 ? value : usual;
}

WEAK int omp_get_thread_limit(void) {
  static int limit;
  if (!limit) limit = setting("OMP_THREAD_LIMIT", INT_MAX);
  return limit;
}

WEAK int omp_get_max_threads(void) {
  static int usual;
  if (!usual) usual = setting("OMP_NUM_THREADS", 1);
  return limited(__shardy_member()->settings.size ?: usual);
}

WEAK void omp_set_num_threads(int size) { __shardy_member()->settings.size = size > 0 ? size : 1; }
WEAK int omp_get_num_threads(void) { return current_team()->size; }
WEAK int omp_get_thread_num(void) { return __shardy_member()->number; }
WEAK int omp_get_num_procs(void) { return 1; }
WEAK int omp_in_parallel(void) { return current_team()->active; }
WEAK int omp_get_level(void) { return current_team()->level; }
WEAK int omp_get_active_level(void) { return current_team()->active; }
WEAK void omp_set_dynamic(int allowed) { __shardy_member()->settings.dynamic = allowed; }
WEAK int omp_get_dynamic(void) { return __shardy_member()->settings.dynamic; }
WEAK void omp_set_nested(int allowed) {}
WEAK int omp_get_nested(void) { return false; }
WEAK void omp_set_max_active_levels(int levels) {}
WEAK int omp_get_max_active_levels(void) { return 1; }
WEAK double omp_get_wtime(void) { return (double)__shardy_now() / NANOSECONDS; }
WEAK double omp_get_wtick(void) { return 1e-6; }

WEAK void omp_init_lock(omp_lock_t *l) { l->__depth = 0; }
WEAK void omp_destroy_lock(omp_lock_t *l) {}
WEAK void omp_set_lock(omp_lock_t *l) { __shardy_lock(&l->__depth); }
WEAK void omp_unset_lock(omp_lock_t *l) { __shardy_unlock(&l->__depth); }
WEAK int omp_test_lock(omp_lock_t *l) { return !pthread_spin_trylock(&l->__depth); }

static unsigned own_address(void) { return (uintptr_t)__shardy_current; }
static bool holds(omp_nest_lock_t *l) { return l->__depth && l->__owner == own_address(); }

WEAK void omp_init_nest_lock(omp_nest_lock_t *l) { l->__depth = 0; }
WEAK void omp_destroy_nest_lock(omp_nest_lock_t *l) {}

WEAK void omp_set_nest_lock(omp_nest_lock_t *l) {
  if (holds(l))
    l->__depth++;
  else
    __shardy_lock(&l->__depth);
  l->__owner = own_address();
}

WEAK void omp_unset_nest_lock(omp_nest_lock_t *l) {
  if (l->__depth > 1)
    l->__depth--;
  else
    __shardy_unlock(&l->__depth);
}

WEAK int omp_test_nest_lock(omp_nest_lock_t *l) {
  if (l->__depth && !holds(l)) return sched_yield();
  omp_set_nest_lock(l);
  return l->__depth;
}
