// This file has the synchronisation of the threads of threads.c. Each object lies in the storage of its public type.
#include "internal.h"
#include <pthread.h>
#include <semaphore.h>

typedef const struct timespec *deadline;

static bool is_zero(void *count) { return !*(int *)count; }
static bool is_positive(void *count) { return *(int *)count > 0; }
static bool is_not_negative(void *count) { return *(int *)count >= 0; }

// busy lets other threads run after a failed attempt, which a program may repeat until it succeeds.
static int busy(int error) {
  sched_yield();
  return error;
}

// The pthread_mutex_init of wasi-libc stores the type.
struct mutex {
  int type, depth;
  pthread_t owner;
};

static bool owned_as(const struct mutex *m, int type) {
  enum { TYPE_BITS = 3 };
  return m->depth && m->owner == pthread_self() && (m->type & TYPE_BITS) == type;
}

static bool is_available(void *mutex) {
  return !((struct mutex *)mutex)->depth || owned_as(mutex, PTHREAD_MUTEX_RECURSIVE);
}

WEAK int pthread_mutex_timedlock(pthread_mutex_t *mutex, deadline end) {
  struct mutex *m = (struct mutex *)mutex;
  if (owned_as(m, PTHREAD_MUTEX_ERRORCHECK)) return EDEADLK;
  if (!is_available(m) && __shardy_wait("pthread_mutex_lock", is_zero, &m->depth, end)) return ETIMEDOUT;
  m->depth++;
  m->owner = pthread_self();
  return 0;
}

WEAK int pthread_mutex_lock(pthread_mutex_t *m) { return pthread_mutex_timedlock(m, NULL); }
WEAK int pthread_mutex_trylock(pthread_mutex_t *m) { return is_available(m) ? pthread_mutex_lock(m) : busy(EBUSY); }

WEAK int pthread_mutex_unlock(pthread_mutex_t *mutex) {
  struct mutex *m = (struct mutex *)mutex;
  if (!m->depth) return m->type ? EPERM : 0;
  m->depth--;
  return 0;
}

// A condition variable counts its signals. Each of them wakes all waiters, which POSIX allows.
struct waiter {
  const unsigned *signals;
  unsigned seen;
};

static bool is_signalled(void *waiter) {
  return *((struct waiter *)waiter)->signals != ((struct waiter *)waiter)->seen;
}

struct condition {
  unsigned signals;
  bool monotonic; // Its deadlines are those of CLOCK_MONOTONIC.
};

WEAK int pthread_cond_init(pthread_cond_t *c, const pthread_condattr_t *attributes) {
  *(struct condition *)c = (struct condition){.monotonic = attributes && attributes->__attr << 1};
  return 0;
}

WEAK int pthread_cond_destroy(pthread_cond_t *c) { return 0; }
WEAK int pthread_cond_signal(pthread_cond_t *c) { return pthread_cond_broadcast(c); }
WEAK int pthread_cond_wait(pthread_cond_t *c, pthread_mutex_t *m) { return pthread_cond_timedwait(c, m, NULL); }

WEAK int pthread_cond_broadcast(pthread_cond_t *c) {
  ++*(unsigned *)c;
  return 0;
}

WEAK int pthread_cond_timedwait(pthread_cond_t *c, pthread_mutex_t *m, deadline end) {
  struct waiter waiter = {.signals = (unsigned *)c, .seen = *(unsigned *)c};
  struct timespec real;
  if (end && ((struct condition *)c)->monotonic) {
    clock_gettime(CLOCK_REALTIME, &real);
    int64_t time = (real.tv_sec + end->tv_sec) * NANOSECONDS + real.tv_nsec + end->tv_nsec - __shardy_now();
    real = (struct timespec){time / NANOSECONDS, time % NANOSECONDS};
    end = &real;
  }
  pthread_mutex_unlock(m);
  int error = __shardy_wait("pthread_cond_wait", is_signalled, &waiter, end);
  pthread_mutex_lock(m);
  return error;
}

// acquire waits for a condition on a counter, and then adds to it.
static int acquire(const char *function, bool (*holds)(void *), void *counter, int change, deadline end) {
  if (__shardy_wait(function, holds, counter, end)) return ETIMEDOUT;
  *(int *)counter += change;
  return 0;
}

// A read-write lock counts its readers, and is -1 while it has a writer.
typedef pthread_rwlock_t rwlock;
WEAK int pthread_rwlock_rdlock(rwlock *l) { return acquire(__func__, is_not_negative, l, 1, NULL); }
WEAK int pthread_rwlock_wrlock(rwlock *l) { return acquire(__func__, is_zero, l, -1, NULL); }
WEAK int pthread_rwlock_timedrdlock(rwlock *l, deadline end) { return acquire(__func__, is_not_negative, l, 1, end); }
WEAK int pthread_rwlock_timedwrlock(rwlock *l, deadline end) { return acquire(__func__, is_zero, l, -1, end); }
WEAK int pthread_rwlock_tryrdlock(rwlock *l) { return is_not_negative(l) ? pthread_rwlock_rdlock(l) : busy(EBUSY); }
WEAK int pthread_rwlock_trywrlock(rwlock *l) { return is_zero(l) ? pthread_rwlock_wrlock(l) : busy(EBUSY); }

WEAK int pthread_rwlock_unlock(rwlock *l) {
  *(int *)l = is_positive(l) ? *(int *)l - 1 : 0;
  return 0;
}

WEAK int pthread_spin_lock(pthread_spinlock_t *l) { return acquire(__func__, is_zero, l, 1, NULL); }
WEAK int pthread_spin_trylock(pthread_spinlock_t *l) { return *l ? busy(EBUSY) : pthread_spin_lock(l); }
WEAK int pthread_spin_unlock(pthread_spinlock_t *l) { return *l = 0; }

WEAK int sem_destroy(sem_t *s) { return 0; }
WEAK int sem_wait(sem_t *s) { return acquire(__func__, is_positive, s, -1, NULL); }
WEAK int sem_trywait(sem_t *s) { return is_positive(s) ? sem_wait(s) : fail_with(busy(EAGAIN)); }

WEAK int sem_timedwait(sem_t *s, deadline end) {
  return acquire(__func__, is_positive, s, -1, end) ? fail_with(ETIMEDOUT) : 0;
}

WEAK int sem_init(sem_t *s, int shared, unsigned value) {
  *(int *)s = value;
  return 0;
}

WEAK int sem_post(sem_t *s) {
  ++*(int *)s;
  return 0;
}

WEAK int sem_getvalue(sem_t *s, int *value) {
  *value = *(int *)s;
  return 0;
}

struct barrier { unsigned size, arrived, rounds; };

WEAK int pthread_barrier_destroy(pthread_barrier_t *b) { return 0; }

WEAK int pthread_barrier_init(pthread_barrier_t *b, const pthread_barrierattr_t *attributes, unsigned size) {
  *(struct barrier *)b = (struct barrier){.size = size};
  return size ? 0 : EINVAL;
}

WEAK int pthread_barrier_wait(pthread_barrier_t *barrier) {
  struct barrier *b = (struct barrier *)barrier;
  b->arrived++;
  if (b->arrived < b->size) return __shardy_wait(__func__, is_signalled, &(struct waiter){&b->rounds, b->rounds}, NULL);
  b->arrived = 0;
  b->rounds++;
  return PTHREAD_BARRIER_SERIAL_THREAD;
}

WEAK int pthread_once(pthread_once_t *state, void (*function)(void)) {
  enum { RUNNING = -1, DONE = 1 };
  if (*state) return __shardy_wait(__func__, is_positive, state, NULL);
  *state = RUNNING;
  function();
  *state = DONE;
  return 0;
}
