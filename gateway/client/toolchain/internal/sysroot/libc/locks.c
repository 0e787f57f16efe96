// This file has the synchronisation of threads. Each object lies in the storage of its public type.
#include "scheduler.h"
#include <semaphore.h>

typedef const struct timespec *deadline;

// acquire waits until a resource is available, and returns 0 or ETIMEDOUT. As on Linux, a wait that can be cancelled can also
// end with EINTR.
static inline int acquire(const char *function, bool (*is_available)(void *), void *resource, struct queue *queue, deadline end,
                          int flags) {
  if (is_available(resource)) return 0;
  uint64_t until = __shardy_deadline(CLOCK_REALTIME, end); // This may run a handler, which may release the resource.
  for (; !is_available(resource); flags |= STARVED) {
    if (flags & CANCELLABLE) pthread_testcancel();
    int result = __shardy_wait(function, queue, until, flags);
    bool is_interrupted = result == EINTR && flags & CANCELLABLE && (end || !__shardy_current->restarts);
    if (result == ETIMEDOUT || is_interrupted) return result;
  }
  return 0;
}

static bool is_zero(void *count) { return !*(int *)count; }
static bool is_positive(void *count) { return *(int *)count > 0; }
static bool is_not_negative(void *count) { return *(int *)count >= 0; }

// busy lets other threads run after a failed attempt, which a program may repeat until it succeeds.
static int busy(int error) {
  sched_yield();
  return error;
}

// The objects of one int have no space for a queue, so they share this one.
static struct queue shared_queue;

void __shardy_lock(int *lock) {
  acquire("lock", is_zero, lock, &shared_queue, NULL, 0);
  *lock = 1;
}

void __shardy_unlock(int *lock) {
  *lock = 0;
  release(&shared_queue, true);
}

WEAK int pthread_spin_lock(pthread_spinlock_t *l) {
  __shardy_lock(l);
  return 0;
}

WEAK int pthread_spin_unlock(pthread_spinlock_t *l) {
  __shardy_unlock(l);
  return 0;
}

WEAK int pthread_spin_trylock(pthread_spinlock_t *l) { return *l ? busy(EBUSY) : pthread_spin_lock(l); }

WEAK int pthread_once(pthread_once_t *state, void (*function)(void)) {
  enum { RUNNING = -1, DONE = 1 };
  if (*state) return acquire(__func__, is_positive, state, &shared_queue, NULL, 0);
  *state = RUNNING;
  function();
  *state = DONE;
  release(&shared_queue, true);
  return 0;
}

// A lock of a stream exists while a thread holds it.
static struct file_lock {
  struct file_lock *next;
  FILE *file;
  pthread_t owner;
  int depth;
} *file_locks;

static struct file_lock **find_lock(FILE *file) {
  struct file_lock **link = &file_locks;
  while (*link && (*link)->file != file) link = &(*link)->next;
  return link;
}

static bool can_lock_file(void *file) { return !*find_lock(file) || (*find_lock(file))->owner == __shardy_current; }

WEAK void flockfile(FILE *file) {
  acquire(__func__, can_lock_file, file, &shared_queue, NULL, 0);
  struct file_lock **link = find_lock(file);
  if (!*link) *link = __shardy_allocate(sizeof **link);
  (*link)->file = file;
  (*link)->owner = __shardy_current;
  (*link)->depth++;
  __shardy_current->file_locks++;
}

WEAK int ftrylockfile(FILE *file) {
  if (!can_lock_file(file)) return busy(-1);
  flockfile(file);
  return 0;
}

WEAK void funlockfile(FILE *file) {
  struct file_lock **link = find_lock(file), *lock = *link;
  if (!lock || lock->owner != __shardy_current) return;
  __shardy_current->file_locks--;
  if (--lock->depth) return;
  *link = lock->next;
  free(lock);
  release(&shared_queue, true);
}

// The pthread_mutex_init of wasi-libc stores the type.
struct mutex {
  int type, depth;
  pthread_t owner;
  struct queue waiters;
};

static int type_of(const struct mutex *m) { return m->type & 3; }
static bool is_owned(const struct mutex *m) { return m->depth && m->owner == __shardy_current; }

static bool can_lock(void *mutex) {
  struct mutex *m = mutex;
  return !m->depth || (is_owned(m) && type_of(m) == PTHREAD_MUTEX_RECURSIVE);
}

WEAK int pthread_mutex_timedlock(pthread_mutex_t *mutex, deadline end) {
  struct mutex *m = (struct mutex *)mutex;
  if (is_owned(m) && type_of(m) == PTHREAD_MUTEX_ERRORCHECK) return EDEADLK;
  if (acquire("pthread_mutex_lock", can_lock, m, &m->waiters, end, 0)) return ETIMEDOUT;
  m->depth++;
  m->owner = __shardy_current;
  return 0;
}

WEAK int pthread_mutex_consistent(pthread_mutex_t *m) { return EINVAL; } // No mutex is robust.
WEAK int pthread_mutex_lock(pthread_mutex_t *m) { return pthread_mutex_timedlock(m, NULL); }
WEAK int pthread_mutex_trylock(pthread_mutex_t *m) { return can_lock(m) ? pthread_mutex_lock(m) : busy(EBUSY); }

WEAK int pthread_mutex_unlock(pthread_mutex_t *mutex) {
  struct mutex *m = (struct mutex *)mutex;
  if (type_of(m) && !is_owned(m)) return EPERM;
  if (m->depth) m->depth--;
  if (!m->depth) release(&m->waiters, false);
  return 0;
}

// All conditions and barriers number their rounds with this counter, because a new one may take the place of one that a thread has
// yet to leave.
static unsigned rounds;

struct condition {
  struct queue waiters;
  unsigned round; // It changes with every wake-up.
  bool monotonic; // Its deadlines are those of CLOCK_MONOTONIC.
};

WEAK int pthread_cond_init(pthread_cond_t *c, const pthread_condattr_t *attributes) {
  *(struct condition *)c = (struct condition){.monotonic = attributes && attributes->__attr << 1};
  return 0;
}

static int signal_condition(pthread_cond_t *c, bool all) {
  ((struct condition *)c)->round = ++rounds;
  __shardy_wake(&((struct condition *)c)->waiters, all);
  return 0;
}

WEAK int pthread_cond_destroy(pthread_cond_t *c) { return 0; }
WEAK int pthread_cond_signal(pthread_cond_t *c) { return signal_condition(c, false); }
WEAK int pthread_cond_broadcast(pthread_cond_t *c) { return signal_condition(c, true); }
WEAK int pthread_cond_wait(pthread_cond_t *c, pthread_mutex_t *m) { return pthread_cond_timedwait(c, m, NULL); }

// No other thread may run between the release of the mutex and the wait. One that was signalled is not cancelled here, so no
// signal is lost. As in glibc, a handler does not end the wait.
WEAK int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, deadline end) {
  struct condition *c = (struct condition *)condition;
  struct mutex *m = (struct mutex *)mutex;
  uint64_t until = __shardy_deadline(c->monotonic ? CLOCK_MONOTONIC : CLOCK_REALTIME, end);
  if (!c->round) c->round = ++rounds;
  unsigned round = c->round;
  int result;
  do {
    pthread_testcancel();
    if (m->depth) m->depth--;
    if (!m->depth) __shardy_wake(&m->waiters, false);
    result = __shardy_wait("pthread_cond_wait", &c->waiters, until, CANCELLABLE);
    pthread_mutex_lock(mutex);
  } while ((result == EINTR || result == EAGAIN) && c->round == round);
  if (result == ECANCELED) pthread_testcancel();
  return result == ETIMEDOUT ? result : 0;
}

// A counter is a semaphore, or a read-write lock. That counts its readers, and is -1 while it has a writer.
struct counter {
  int value;
  struct queue waiters;
};

static struct queue *waiters_of(void *counter) { return &((struct counter *)counter)->waiters; }

// take waits for a condition on a counter, and then adds to it.
static int take(const char *function, bool (*holds)(void *), void *counter, int change, deadline end, int flags) {
  int error = acquire(function, holds, counter, waiters_of(counter), end, flags);
  if (!error) *(int *)counter += change;
  return error;
}

typedef pthread_rwlock_t rwlock;
WEAK int pthread_rwlock_rdlock(rwlock *l) { return take(__func__, is_not_negative, l, 1, NULL, 0); }
WEAK int pthread_rwlock_wrlock(rwlock *l) { return take(__func__, is_zero, l, -1, NULL, 0); }
WEAK int pthread_rwlock_timedrdlock(rwlock *l, deadline end) { return take(__func__, is_not_negative, l, 1, end, 0); }
WEAK int pthread_rwlock_timedwrlock(rwlock *l, deadline end) { return take(__func__, is_zero, l, -1, end, 0); }
WEAK int pthread_rwlock_tryrdlock(rwlock *l) { return is_not_negative(l) ? pthread_rwlock_rdlock(l) : busy(EBUSY); }
WEAK int pthread_rwlock_trywrlock(rwlock *l) { return is_zero(l) ? pthread_rwlock_wrlock(l) : busy(EBUSY); }

WEAK int pthread_rwlock_unlock(rwlock *l) {
  *(int *)l = is_positive(l) ? *(int *)l - 1 : 0;
  if (is_zero(l)) release(waiters_of(l), true);
  return 0;
}

WEAK int sem_timedwait(sem_t *s, deadline end) {
  pthread_testcancel();
  int error = take("sem_wait", is_positive, s, -1, end, CANCELLABLE);
  return error ? fail_with(error) : 0;
}

WEAK int sem_destroy(sem_t *s) { return 0; }
WEAK int sem_wait(sem_t *s) { return sem_timedwait(s, NULL); }
WEAK int sem_trywait(sem_t *s) { return is_positive(s) ? take(__func__, is_positive, s, -1, NULL, 0) : fail_with(busy(EAGAIN)); }

WEAK int sem_init(sem_t *s, int shared, unsigned value) {
  *(struct counter *)s = (struct counter){.value = value};
  return 0;
}

WEAK int sem_post(sem_t *s) {
  ++*(int *)s;
  release(waiters_of(s), false);
  return 0;
}

WEAK int sem_getvalue(sem_t *s, int *value) {
  *value = *(int *)s;
  return 0;
}

struct barrier {
  unsigned size, arrived, round;
  struct queue waiters;
};

WEAK int pthread_barrier_destroy(pthread_barrier_t *b) { return 0; }

WEAK int pthread_barrier_init(pthread_barrier_t *b, const pthread_barrierattr_t *attributes, unsigned size) {
  *(struct barrier *)b = (struct barrier){.size = size, .round = ++rounds};
  return size ? 0 : EINVAL;
}

WEAK int pthread_barrier_wait(pthread_barrier_t *barrier) {
  struct barrier *b = (struct barrier *)barrier;
  b->arrived++;
  if (b->arrived < b->size) {
    // The last thread may destroy the barrier at once, so only an interrupted one reads it again.
    unsigned round = b->round;
    while (__shardy_wait(__func__, &b->waiters, FOREVER, 0) && b->round == round) continue;
    return 0;
  }
  b->arrived = 0;
  b->round = ++rounds;
  __shardy_wake(&b->waiters, true);
  return PTHREAD_BARRIER_SERIAL_THREAD;
}
