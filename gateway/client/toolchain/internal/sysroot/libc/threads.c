// This file runs threads one after another, on one stack. A new thread starts when a running one waits, sleeps or
// yields, and is called by it. The caller cannot continue until that thread has ended, so a thread that in turn waits
// for its caller ends the program. Every run that completes is one that real threads could have had.
#include "internal.h"
#include <limits.h>
#include <pthread.h>
#include <setjmp.h>

// A thread that yields this often while its caller could continue is taken to be polling for that caller.
enum { MAX_YIELDS = 1000000, KEYS = 128, DESTRUCTOR_ROUNDS = 4 };

static const uint64_t FOREVER = UINT64_MAX;

struct destructor {
  struct destructor *next;
  void (*function)(void *);
  void *object;
};

struct __pthread {
  pthread_t next;   // the next thread that has not started
  pthread_t caller; // the thread below this one on the stack
  void *(*function)(void *);
  void *value; // the argument, and later the result
  bool ended, detached;
  bool cancelled;
  int cancel_state;
  bool (*awaited)(void *); // If it is not null, the thread is blocked until it holds.
  void *awaited_argument;
  unsigned yields;
  uint64_t pause; // the nanoseconds for which the thread sleeps, or waits at most
  jmp_buf exit;
  struct __ptcb *cleanups;
  struct destructor *destructors;
  struct { void *value; unsigned generation; } specific[KEYS];
};

static struct __pthread main_thread;
static pthread_t current = &main_thread, queue, *queue_end = &queue;
static struct { bool used; unsigned generation; void (*destructor)(void *); } keys[KEYS];

static void destroy_locals(void) {
  while (current->destructors) {
    struct destructor *d = current->destructors;
    current->destructors = d->next;
    d->function(d->object);
    free(d);
  }
}

static void destroy_specific(void) {
  for (int i = 0; i < DESTRUCTOR_ROUNDS * KEYS; i++) {
    int key = i % KEYS;
    void *value = keys[key].destructor ? pthread_getspecific(key) : NULL;
    if (!value) continue;
    pthread_setspecific(key, NULL);
    keys[key].destructor(value);
  }
}

static void run_next(void) {
  pthread_t t = queue;
  queue = t->next;
  if (!queue) queue_end = &queue;
  int error = errno;
  char *own_locals = __shardy_use_locals(__shardy_new_locals());
  t->caller = current;
  current = t;
  if (!setjmp(t->exit)) t->value = t->function(t->value);
  destroy_locals();
  destroy_specific();
  current = t->caller;
  free(__shardy_use_locals(own_locals));
  errno = error;
  t->ended = true;
  if (t->detached) free(t);
}

// caller_could_continue reports whether a thread below the current one is ready, or pauses for at most the given time.
static bool caller_could_continue(uint64_t within) {
  for (pthread_t t = current->caller; t; t = t->caller)
    if (t->pause <= within || (t->awaited && t->awaited(t->awaited_argument))) return true;
  return false;
}

static _Noreturn void fail_waiting(const char *function) {
  __shardy_fail(function, "threads wait for each other, but a job runs its threads one after another; "
                          "use the program's option for a single thread");
}

// A thread that only pauses starts the others only if it is the main thread or keeps pausing. Otherwise, any
// number of threads that each sleep once would pile up on the stack.
//
// A thread that sleeps for long may be a watchdog, which must not wake before the others have had their time.
static void yield(uint64_t nanoseconds) {
  enum { BRIEF = 100, MUCH_LONGER = 10 };
  pthread_testcancel();
  current->yields++;
  current->pause = nanoseconds;
  bool watches = nanoseconds >= NANOSECONDS && !(current->caller && current->caller->awaited_argument == current);
  while (queue && (!current->caller || current->yields > BRIEF || watches)) run_next();
  if (watches && caller_could_continue(nanoseconds / MUCH_LONGER)) fail_waiting("sleep");
  if (current->yields > MAX_YIELDS && caller_could_continue(FOREVER - 1)) fail_waiting("sleep or yield");
}

static uint64_t time_until(const struct timespec *deadline) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  double left = 1e9 * (deadline->tv_sec - now.tv_sec) + (deadline->tv_nsec - now.tv_nsec);
  return left < 0 ? 0 : left < 1e18 ? left : 1e18;
}

int __shardy_wait(const char *function, bool (*holds)(void *), void *argument, const struct timespec *deadline) {
  current->awaited = holds;
  current->awaited_argument = argument;
  current->pause = deadline ? time_until(deadline) : FOREVER;
  while (queue && !holds(argument)) run_next();
  current->awaited = NULL;
  current->awaited_argument = NULL;
  if (holds(argument)) return 0;
  // A timeout would be wrong if a real thread could have prevented it.
  if (!deadline || caller_could_continue(FOREVER - 1)) fail_waiting(function);
  clock_nanosleep(CLOCK_REALTIME, TIMER_ABSTIME, deadline, NULL);
  return ETIMEDOUT;
}

WEAK int pthread_create(pthread_t *thread, const pthread_attr_t *attributes,
                        void *(*function)(void *), void *argument) {
  int state = PTHREAD_CREATE_JOINABLE;
  if (attributes) pthread_attr_getdetachstate(attributes, &state);
  pthread_t t = malloc(sizeof *t);
  if (!t) return EAGAIN;
  *t = (struct __pthread){.function = function, .value = argument, .detached = state == PTHREAD_CREATE_DETACHED};
  *thread = *queue_end = t;
  queue_end = &t->next;
  __shardy_on_yield = yield;
  return 0;
}

static bool has_ended(void *thread) { return ((pthread_t)thread)->ended; }

// prefer moves a thread that has not started to the front of the queue.
static void prefer(pthread_t t) {
  pthread_t *link = &queue;
  while (*link && *link != t) link = &(*link)->next;
  if (!*link || link == &queue) return;
  *link = t->next;
  if (!*link) queue_end = link;
  t->next = queue;
  queue = t;
}

// The joined thread runs first. An older one, such as a consumer, may wait for what its caller does after the join.
WEAK int pthread_join(pthread_t t, void **result) {
  if (t == current) return EDEADLK;
  prefer(t);
  __shardy_wait(__func__, has_ended, t, NULL);
  if (result) *result = t->value;
  free(t);
  return 0;
}

WEAK int pthread_detach(pthread_t t) {
  t->detached = true;
  if (t->ended) free(t);
  return 0;
}

WEAK void pthread_exit(void *result) {
  while (current->cleanups) _pthread_cleanup_pop(current->cleanups, true);
  current->value = result;
  if (current->caller) longjmp(current->exit, 1);
  current->pause = FOREVER;
  while (queue) run_next();
  exit(0);
}

// Only a thread that has not started can be cancelled. It runs until it sleeps, yields or tests for that.
WEAK int pthread_cancel(pthread_t t) {
  if (!t->ended && (t->caller || t == &main_thread)) fail_waiting(__func__);
  t->cancelled = true;
  return 0;
}

WEAK void pthread_testcancel(void) {
  if (!current->cancelled || current->cancel_state != PTHREAD_CANCEL_ENABLE) return;
  current->cancelled = false;
  pthread_exit(PTHREAD_CANCELED);
}

WEAK int pthread_setcancelstate(int state, int *old) {
  if (old) *old = current->cancel_state;
  current->cancel_state = state;
  return 0;
}

WEAK pthread_t pthread_self(void) { return current; }
WEAK int pthread_setname_np(pthread_t t, const char *name) { return 0; }
WEAK int pthread_setaffinity_np(pthread_t t, size_t size, const cpu_set_t *set) { return 0; }
WEAK int pthread_attr_setscope(pthread_attr_t *attributes, int scope) { return 0; }
WEAK int pthread_setconcurrency(int level) { return 0; }
WEAK int pthread_setcanceltype(int type, int *old) { return 0; }
WEAK int pthread_atfork(void (*before)(void), void (*parent)(void), void (*child)(void)) { return 0; }

// The pthread_attr_init of wasi-libc takes this lock.
void __acquire_ptc(void) {}
void __release_ptc(void) {}

void _pthread_cleanup_push(struct __ptcb *cleanup, void (*function)(void *), void *argument) {
  *cleanup = (struct __ptcb){.__f = function, .__x = argument, .__next = current->cleanups};
  current->cleanups = cleanup;
}

void _pthread_cleanup_pop(struct __ptcb *cleanup, int run) {
  current->cleanups = cleanup->__next;
  if (run) cleanup->__f(cleanup->__x);
}

int __cxa_thread_atexit(void (*function)(void *), void *object, void *library) {
  if (current == &main_thread) atexit(destroy_locals);
  struct destructor *d = __shardy_allocate(sizeof *d);
  *d = (struct destructor){.next = current->destructors, .function = function, .object = object};
  current->destructors = d;
  return 0;
}

WEAK int pthread_key_create(pthread_key_t *key, void (*destructor)(void *)) {
  for (*key = 0; *key < KEYS; ++*key) {
    if (keys[*key].used) continue;
    keys[*key].used = true;
    keys[*key].destructor = destructor;
    return 0;
  }
  return EAGAIN;
}

WEAK int pthread_key_delete(pthread_key_t key) {
  keys[key].used = false;
  keys[key].generation++;
  return 0;
}

WEAK void *pthread_getspecific(pthread_key_t key) {
  return current->specific[key].generation == keys[key].generation ? current->specific[key].value : NULL;
}

WEAK int pthread_setspecific(pthread_key_t key, const void *value) {
  current->specific[key].value = (void *)value;
  current->specific[key].generation = keys[key].generation;
  return 0;
}
