// This header has the declarations of the files that implement threads.
//
// Threads take turns on the job's one CPU. A thread runs until it waits, or until it has used a fixed amount of fuel, so
// every machine interleaves them alike. No function of this library is interrupted for that, so it needs no locks.
#pragma once
#include "internal.h"
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>

// A deadline is a value of __shardy_now.
#define FOREVER UINT64_MAX

enum { KEYS = 128 };

// A queue is a ring of threads. It is empty if it is zero.
struct queue {
  pthread_t first;
};

// A thread is in at most three rings: one of those that are ready or wait for the same event, that of the deadlines, and that of
// all threads that have not ended.
enum ring { WAITING, TIMED, LIVE, RINGS };

struct __pthread {
  struct { pthread_t next, previous; } links[RINGS];
  struct queue *queue; // the one that it is in, if any
  uint64_t deadline;   // of its wait, or 0
  int wait_flags, wait_result;
  bool waits; // It is neither running nor ready.

  uint32_t *stack; // the lowest address, or null for the main thread; the first word has the size of the saved calls
  void *stack_pointer;
  uintptr_t locals_distance; // from the main thread's thread-local variables to its own, which lie above its stack
  unsigned file_locks; // It is not interrupted while it has one, because the streams do not test those locks.

  sigset_t blocked, pending;
  sigset_t awaited; // the signals that its call of sigwait takes
  unsigned handled; // the number of handlers that it has run
  bool restarts;    // The last of them had SA_RESTART.

  void *(*function)(void *);
  void *value; // the argument, and later the result
  bool ended, detached, cancelled;
  int cancel_state, cancel_type;
  struct queue joiners;
  pthread_t next_ended;
  jmp_buf exit;
  struct __ptcb *cleanups;
  struct destructor *destructors;
  struct { void *value; unsigned generation; } specific[KEYS];
};

extern pthread_t __shardy_current;

// This is the ring of the threads that have not ended, in the order of their creation.
extern struct queue __shardy_live;

// This hook is set once there is a timer, and is called before a thread is chosen. It sends the signals that are due, but runs no
// handler. It returns the time at which a timer will next interrupt a wait, or FOREVER.
extern uint64_t (*__shardy_on_schedule)(void);

// These are the flags of a wait.
enum {
  CANCELLABLE = 1, // pthread_cancel ends it.
  STARVED = 2,     // The thread was woken before, but another one took the resource first.
};

// __shardy_wait lets other threads run until this one is woken. The queue may be null. The result is 0, ETIMEDOUT,
// ECANCELED, EINTR if a signal has ended the wait, or EAGAIN if one had arrived before. After the last two, the caller must test its
// condition again. If no thread can ever continue, the program fails, and names the function.
int __shardy_wait(const char *function, struct queue *queue, uint64_t deadline, int flags);

// __shardy_wake makes the first or all threads of a queue ready, and reports whether a starved one is next.
bool __shardy_wake(struct queue *queue, bool all);

// release wakes threads that wait for a resource. It lets a starved one run at once, before the caller can take the resource again.
static inline void release(struct queue *queue, bool all) {
  if (queue->first && __shardy_wake(queue, all)) sched_yield();
}

// __shardy_end_wait makes a thread ready, whatever it waits for. __shardy_wait then returns the result.
void __shardy_end_wait(pthread_t thread, int result);

// __shardy_yield is the value of __shardy_on_yield.
bool __shardy_yield(uint64_t nanoseconds);

// __shardy_start makes a new thread ready. Whenever a thread has no open calls, it begins in __shardy_run_thread.
void __shardy_start(pthread_t thread);
_Noreturn void __shardy_run_thread(void);

// __shardy_stop lets the other threads run, and never continues this one.
_Noreturn void __shardy_stop(void);

// __shardy_deadline converts a time of a clock. Null gives FOREVER.
uint64_t __shardy_deadline(clockid_t clock, const struct timespec *time);

// __shardy_destroy_locals runs the destructors of the current thread's variables and keys.
void __shardy_destroy_locals(void);
int __cxa_thread_atexit(void (*function)(void *), void *object, void *library);

// __shardy_create is like pthread_create, with the exact size of the stack.
int __shardy_create(pthread_t *thread, size_t stack_size, bool detached, void *(*function)(void *), void *argument);

// __shardy_stack_size returns the size of the next thread's stack. The attributes may be null.
size_t __shardy_stack_size(const pthread_attr_t *attributes);

// __shardy_stack_setting returns the size that an environment variable gives, or 0 if it is not set.
size_t __shardy_stack_setting(const char *name);

// These functions operate on a lock of one int, which is 0 while it is free.
void __shardy_lock(int *lock);
void __shardy_unlock(int *lock);
