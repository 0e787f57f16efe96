// This file decides which thread runs. The ready ones take turns in their order of arrival. If none is ready, the clock
// advances to the first deadline or timer.
#include "scheduler.h"

// A turn takes a millisecond on the job's clock.
enum { TURN_FUEL = 10000000 };

// docs/reference/modules.md describes this import. Its parameters are addresses and functions of 32 bits.
__attribute__((import_module("shardy"), import_name("switch_stack")))
void switch_stack(uint32_t stack, uint32_t entry, uint32_t fuel, uint32_t handler);

static struct __pthread main_thread = {.links[LIVE] = {&main_thread, &main_thread}};
pthread_t __shardy_current = &main_thread;
struct queue __shardy_live = {&main_thread};
uint64_t (*__shardy_on_schedule)(void);

static struct queue ready, timed; // The latter is in the order of the deadlines.

// This is set with the second thread, so that other programs do not have the import.
static void (*transfer)(pthread_t);

// insert puts a thread before another one, or at the end if that is null.
static void insert(struct queue *queue, enum ring ring, pthread_t t, pthread_t before) {
  pthread_t next = before ?: queue->first ?: t, previous = next == t ? t : next->links[ring].previous;
  t->links[ring].next = next;
  t->links[ring].previous = previous;
  next->links[ring].previous = t;
  previous->links[ring].next = t;
  if (before == queue->first) queue->first = t;
}

static void unlink_from(struct queue *queue, enum ring ring, pthread_t t) {
  pthread_t next = t->links[ring].next, previous = t->links[ring].previous;
  next->links[ring].previous = previous;
  previous->links[ring].next = next;
  if (queue->first == t) queue->first = next == t ? NULL : next;
}

static void enqueue(struct queue *queue, pthread_t t, bool first) {
  insert(queue, WAITING, t, first ? queue->first : NULL);
  t->queue = queue;
}

static void dequeue(pthread_t t) {
  if (t->queue) unlink_from(t->queue, WAITING, t);
  t->queue = NULL;
}

// set_deadline searches from the end, because a later wait usually has a later deadline.
static void set_deadline(pthread_t t, uint64_t deadline) {
  pthread_t before = NULL;
  while (before != timed.first) {
    pthread_t earlier = (before ?: timed.first)->links[TIMED].previous;
    if (earlier->deadline <= deadline) break;
    before = earlier;
  }
  t->deadline = deadline;
  insert(&timed, TIMED, t, before);
}

void __shardy_end_wait(pthread_t t, int result) {
  dequeue(t);
  if (t->deadline) unlink_from(&timed, TIMED, t);
  enqueue(&ready, t, t->wait_flags & STARVED);
  t->deadline = 0;
  t->wait_flags = 0;
  t->wait_result = result;
  t->waits = false;
}

bool __shardy_wake(struct queue *queue, bool all) {
  bool starved = false;
  while (queue->first) {
    starved |= queue->first->wait_flags & STARVED;
    __shardy_end_wait(queue->first, 0);
    if (!all) break;
  }
  return starved;
}

// wake_due_threads returns the next time at which it will wake one, or FOREVER.
static uint64_t wake_due_threads(void) {
  uint64_t now = timed.first ? __shardy_now() : 0;
  while (timed.first && timed.first->deadline <= now) __shardy_end_wait(timed.first, ETIMEDOUT);
  uint64_t next = __shardy_on_schedule ? __shardy_on_schedule() : FOREVER;
  return timed.first && timed.first->deadline < next ? timed.first->deadline : next;
}

static pthread_t take_next(const char *function) {
  for (uint64_t next = wake_due_threads(); !ready.first; next = wake_due_threads()) {
    if (next == FOREVER) __shardy_fail(function, "deadlock: all threads wait for each other");
    uint64_t now = __shardy_now();
    if (next > now) __shardy_idle(next - now);
  }
  pthread_t t = ready.first;
  dequeue(t);
  return t;
}

int __shardy_wait(const char *function, struct queue *queue, uint64_t deadline, int flags) {
  pthread_t self = __shardy_current;
  if (queue != &ready && __shardy_on_clock && __shardy_on_clock()) return EAGAIN;
  self->wait_flags = flags;
  self->waits = queue != &ready;
  if (queue) enqueue(queue, self, flags & STARVED);
  if (deadline != FOREVER) set_deadline(self, deadline ?: 1);
  pthread_t next = take_next(function);
  if (next != self) transfer(next);
  int result = self->wait_result; // A handler may wait too.
  if (__shardy_on_clock) __shardy_on_clock();
  return result;
}

void __shardy_stop(void) {
  unlink_from(&__shardy_live, LIVE, __shardy_current);
  __shardy_current->blocked = ~0ULL;
  for (;;) __shardy_wait("pthread_exit", NULL, FOREVER, 0);
}

bool __shardy_yield(uint64_t nanoseconds) {
  if (!nanoseconds) {
    __shardy_wait(NULL, &ready, FOREVER, 0);
    return true;
  }
  uint64_t deadline;
  if (__builtin_add_overflow(__shardy_now(), nanoseconds, &deadline)) deadline = FOREVER;
  int result = EAGAIN;
  while (result == EAGAIN) {
    pthread_testcancel();
    result = __shardy_wait("sleep", NULL, deadline, CANCELLABLE);
  }
  pthread_testcancel();
  return result != EINTR;
}

// end_turn interrupts the program's own code. Even if the same thread continues, it needs a transfer for its next turn.
static void end_turn(void) {
  pthread_t self = __shardy_current;
  if (self->file_locks) return transfer(self);
  enqueue(&ready, self, false);
  transfer(take_next(NULL));
}

#define GET(global, variable) __asm__ volatile(".globaltype " #global ", i64\nglobal.get " #global "\nlocal.set %0" : "=r"(variable))
#define SET(global, value) __asm__ volatile(".globaltype " #global ", i64\nlocal.get %0\nglobal.set " #global ::"r"(value) : "memory")

// Until this has run, a thread has the stack pointer of the previous one. Its callers must thus have no variables on the stack.
static inline __attribute__((always_inline)) void restore_registers(void) {
  SET(__stack_pointer, __shardy_current->stack_pointer);
  SET(__tls_base, __shardy_current->locals_distance);
}

static void begin(void) {
  restore_registers();
  __shardy_run_thread();
}

__attribute__((noinline)) static void switch_to(pthread_t t) {
  GET(__stack_pointer, __shardy_current->stack_pointer);
  GET(__tls_base, __shardy_current->locals_distance);
  __shardy_current = t;
  switch_stack((uintptr_t)t->stack, (uintptr_t)begin, TURN_FUEL, (uintptr_t)end_turn);
  restore_registers();
}

void __shardy_start(pthread_t t) {
  insert(&__shardy_live, LIVE, t, NULL);
  enqueue(&ready, t, false);
  if (transfer) return;
  *(void (*volatile *)(pthread_t))&transfer = switch_to; // The compiler must not call it directly.
  __shardy_on_yield = __shardy_yield;
  transfer(__shardy_current); // This begins the main thread's first turn.
}

uint64_t __shardy_deadline(clockid_t clock, const struct timespec *time) {
  const int64_t CENTURY = 100 * 365 * 86400L;
  if (!time) return FOREVER;
  struct timespec now;
  clock_gettime(clock, &now);
  if (time->tv_sec < now.tv_sec) return 0;
  if (time->tv_sec - now.tv_sec > CENTURY) return FOREVER;
  int64_t left = (time->tv_sec - now.tv_sec) * NANOSECONDS + time->tv_nsec - now.tv_nsec;
  return left > 0 ? __shardy_now() + left : 0;
}

WEAK pthread_t pthread_self(void) { return __shardy_current; }
