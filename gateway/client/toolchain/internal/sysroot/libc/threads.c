// This file creates, ends and cancels threads.
#include "scheduler.h"

// The first threads have the stack that they have on Linux. A job's memory would not suffice for many of those.
enum { LARGE_STACKS = 8, LARGE_STACK = 8 << 20, SMALL_STACK = 256 << 10, MAX_REQUEST = 16 << 20, MAX_STACK = 1 << 30 };
enum { MAX_ALIGNMENT = 4096, UNCHANGED_STACK = LARGE_STACK - MAX_ALIGNMENT }; // No program asks for the latter.

// `shardy cc` describes the main thread's thread-local variables here, if the program can create a thread.
volatile struct { uint32_t address, size; } __shardy_locals;

static void *initial_locals;
static unsigned others;  // the number of threads that have not ended, apart from one
static pthread_t ended; // a list of the threads whose stacks have yet to be freed

__attribute__((constructor(101))) static void keep_initial_locals(void) {
  size_t size = __shardy_locals.size;
  if (size) initial_locals = memcpy(__shardy_allocate(size), (void *)(uintptr_t)__shardy_locals.address, size);
}

// A thread cannot free its own stack, because its last calls are saved there.
static void free_ended(void) {
  while (ended) {
    pthread_t t = ended;
    ended = t->next_ended;
    free(t->stack);
    if (t->detached) free(t);
  }
}

static _Noreturn void end_thread(void) {
  pthread_t self = __shardy_current;
  __shardy_destroy_locals();
  if (!others--) exit(0);
  self->ended = true;
  if (self->stack) {
    self->next_ended = ended;
    ended = self;
  }
  __shardy_wake(&self->joiners, true);
  __shardy_stop();
}

static void run_cleanups(void *result) {
  pthread_t self = __shardy_current;
  self->cancel_state = PTHREAD_CANCEL_DISABLE;
  while (self->cleanups) _pthread_cleanup_pop(self->cleanups, true);
  self->value = result;
}

static bool must_end_at_once(pthread_t t) {
  return t->cancelled && t->cancel_state == PTHREAD_CANCEL_ENABLE && t->cancel_type == PTHREAD_CANCEL_ASYNCHRONOUS;
}

void __shardy_run_thread(void) {
  pthread_t self = __shardy_current;
  if (must_end_at_once(self)) {
    run_cleanups(PTHREAD_CANCELED);
  } else if (!setjmp(self->exit)) {
    if (__shardy_on_clock) __shardy_on_clock();
    self->value = self->function(self->value);
  }
  self->cancel_state = PTHREAD_CANCEL_DISABLE;
  end_thread();
}

WEAK void pthread_exit(void *result) {
  run_cleanups(result);
  if (__shardy_current->stack) longjmp(__shardy_current->exit, 1);
  end_thread();
}

size_t __shardy_stack_setting(const char *name) {
  static const char units[] = "bkmg";
  const char *text = getenv(name);
  if (!text) return 0;
  char *rest;
  size_t number = strtoul(text, &rest, 10);
  rest += strspn(rest, " ");
  const char *unit = strchr(units, *rest ? *rest++ | ('a' - 'A') : 'k');
  int shift = unit ? 10 * (unit - units) : 0;
  if (!unit || *rest || !number || number > (size_t)MAX_STACK >> shift)
    __shardy_fail(name, "the value must be a size of at most 1G, such as 512K or 32M");
  return number << shift;
}

// A program's own figure suits the smaller frames of a native build, and is often generous because Linux does not charge for it.
size_t __shardy_stack_size(const pthread_attr_t *attributes) {
  size_t size = UNCHANGED_STACK, setting = __shardy_stack_setting("SHARDY_THREAD_STACK");
  if (attributes) pthread_attr_getstacksize(attributes, &size);
  if (setting) return setting;
  if (size == UNCHANGED_STACK) return others < LARGE_STACKS ? LARGE_STACK : SMALL_STACK;
  return size < SMALL_STACK ? SMALL_STACK : size < MAX_REQUEST ? size : MAX_REQUEST;
}

WEAK int pthread_attr_init(pthread_attr_t *attributes) {
  *attributes = (pthread_attr_t){0};
  return pthread_attr_setstacksize(attributes, UNCHANGED_STACK);
}

WEAK int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*function)(void *), void *argument) {
  if (others >= LARGE_STACKS && others % LARGE_STACKS == 0) sched_yield(); // Short threads end, and free their stacks.
  int state = PTHREAD_CREATE_JOINABLE;
  if (attributes) pthread_attr_getdetachstate(attributes, &state);
  return __shardy_create(thread, __shardy_stack_size(attributes), state == PTHREAD_CREATE_DETACHED, function, argument);
}

int __shardy_create(pthread_t *thread, size_t size, bool detached, void *(*function)(void *), void *argument) {
  free_ended();
  pthread_t t = calloc(1, sizeof *t);
  // An aligned allocation would not fit into the space of an earlier one.
  char *stack = t ? malloc(size + MAX_ALIGNMENT + __shardy_locals.size) : NULL;
  if (!stack) {
    free(t);
    return EAGAIN;
  }
  t->function = function;
  t->value = argument;
  t->detached = detached;
  t->blocked = __shardy_current->blocked;
  t->stack = (uint32_t *)stack;
  *t->stack = 0;
  t->stack_pointer = __builtin_align_up(stack + size, MAX_ALIGNMENT);
  memcpy(t->stack_pointer, initial_locals, __shardy_locals.size);
  t->locals_distance = (uintptr_t)t->stack_pointer - __shardy_locals.address;
  *thread = t;
  others++;
  __shardy_start(t);
  return 0;
}

WEAK int pthread_detach(pthread_t t) {
  free_ended();
  t->detached = true;
  if (t->ended && t->stack) free(t);
  return 0;
}

WEAK int pthread_timedjoin_np(pthread_t t, void **result, const struct timespec *end) {
  if (t == __shardy_current) return EDEADLK;
  if (t->detached) return EINVAL;
  while (!t->ended) {
    pthread_testcancel();
    if (__shardy_wait("pthread_join", &t->joiners, __shardy_deadline(CLOCK_REALTIME, end), CANCELLABLE) == ETIMEDOUT) return ETIMEDOUT;
  }
  if (result) *result = t->value;
  return pthread_detach(t);
}

WEAK int pthread_join(pthread_t t, void **result) { return pthread_timedjoin_np(t, result, NULL); }
WEAK int pthread_tryjoin_np(pthread_t t, void **result) { return t->ended ? pthread_join(t, result) : EBUSY; }

WEAK int pthread_cancel(pthread_t t) {
  if (t->ended) return 0;
  t->cancelled = true;
  if (must_end_at_once(t) && t == __shardy_current) pthread_testcancel();
  bool restarts = must_end_at_once(t) && t->stack;
  if (restarts) *t->stack = 0; // Without its calls, it continues in __shardy_run_thread.
  if (restarts || (t->wait_flags & CANCELLABLE && t->cancel_state == PTHREAD_CANCEL_ENABLE)) __shardy_end_wait(t, ECANCELED);
  return 0;
}

WEAK void pthread_testcancel(void) {
  if (__shardy_current->cancelled && __shardy_current->cancel_state == PTHREAD_CANCEL_ENABLE) pthread_exit(PTHREAD_CANCELED);
}

static int change_cancellation(int *setting, int value, int *old) {
  if (old) *old = *setting;
  *setting = value;
  if (must_end_at_once(__shardy_current)) pthread_testcancel();
  return 0;
}

WEAK int pthread_setcancelstate(int state, int *old) { return change_cancellation(&__shardy_current->cancel_state, state, old); }
WEAK int pthread_setcanceltype(int type, int *old) { return change_cancellation(&__shardy_current->cancel_type, type, old); }

void _pthread_cleanup_push(struct __ptcb *cleanup, void (*function)(void *), void *argument) {
  *cleanup = (struct __ptcb){.__f = function, .__x = argument, .__next = __shardy_current->cleanups};
  __shardy_current->cleanups = cleanup;
}

void _pthread_cleanup_pop(struct __ptcb *cleanup, int run) {
  __shardy_current->cleanups = cleanup->__next;
  if (run) cleanup->__f(cleanup->__x);
}

// These settings have no effect on one CPU and in one process.
WEAK int pthread_setname_np(pthread_t t, const char *name) { return 0; }
WEAK int pthread_setaffinity_np(pthread_t t, size_t size, const cpu_set_t *set) { return 0; }
WEAK int pthread_getaffinity_np(pthread_t t, size_t size, cpu_set_t *set) { return sched_getaffinity(0, size, set); }
WEAK int pthread_setschedparam(pthread_t t, int policy, const struct sched_param *parameters) { return 0; }
WEAK int pthread_attr_setschedpolicy(pthread_attr_t *attributes, int policy) { return 0; }
WEAK int pthread_attr_setinheritsched(pthread_attr_t *attributes, int inherits) { return 0; }
WEAK int pthread_attr_setscope(pthread_attr_t *attributes, int scope) { return 0; }
WEAK int pthread_setconcurrency(int level) { return 0; }
WEAK int pthread_atfork(void (*before)(void), void (*parent)(void), void (*child)(void)) { return 0; }
