// This file implements <threads.h>, whose types are those of <pthread.h>.
#include "internal.h"
#include <pthread.h>
#include <threads.h>

static int status(int error) { return !error ? thrd_success : error == EBUSY ? thrd_busy : error == ETIMEDOUT ? thrd_timedout : thrd_error; }

struct start {
  thrd_start_t function;
  void *argument;
};

static void *run(void *start) {
  struct start s = *(struct start *)start;
  free(start);
  return (void *)(intptr_t)s.function(s.argument);
}

WEAK int thrd_create(thrd_t *t, thrd_start_t function, void *argument) {
  struct start *s = __shardy_allocate(sizeof *s);
  *s = (struct start){function, argument};
  int error = pthread_create(t, NULL, run, s);
  if (error) free(s);
  return status(error);
}

WEAK int thrd_join(thrd_t t, int *result) {
  void *value = NULL;
  int error = pthread_join(t, &value);
  if (result) *result = (intptr_t)value;
  return status(error);
}

WEAK int mtx_init(mtx_t *m, int type) {
  pthread_mutexattr_t attributes = {0};
  if (type & mtx_recursive) pthread_mutexattr_settype(&attributes, PTHREAD_MUTEX_RECURSIVE);
  return status(pthread_mutex_init((void *)m, &attributes));
}

WEAK void thrd_exit(int result) { pthread_exit((void *)(intptr_t)result); }
WEAK int thrd_detach(thrd_t t) { return status(pthread_detach(t)); }
WEAK thrd_t thrd_current(void) { return pthread_self(); }
WEAK void thrd_yield(void) { sched_yield(); }
WEAK void call_once(once_flag *flag, void (*function)(void)) { pthread_once(flag, function); }
WEAK void mtx_destroy(mtx_t *m) {}
WEAK int mtx_lock(mtx_t *m) { return status(pthread_mutex_lock((void *)m)); }
WEAK int mtx_timedlock(mtx_t *m, const struct timespec *end) { return status(pthread_mutex_timedlock((void *)m, end)); }
WEAK int mtx_trylock(mtx_t *m) { return status(pthread_mutex_trylock((void *)m)); }
WEAK int mtx_unlock(mtx_t *m) { return status(pthread_mutex_unlock((void *)m)); }
WEAK int cnd_init(cnd_t *c) { return status(pthread_cond_init((void *)c, NULL)); }
WEAK void cnd_destroy(cnd_t *c) {}
WEAK int cnd_signal(cnd_t *c) { return status(pthread_cond_signal((void *)c)); }
WEAK int cnd_broadcast(cnd_t *c) { return status(pthread_cond_broadcast((void *)c)); }
WEAK int cnd_wait(cnd_t *c, mtx_t *m) { return status(pthread_cond_wait((void *)c, (void *)m)); }
WEAK int cnd_timedwait(cnd_t *c, mtx_t *m, const struct timespec *end) { return status(pthread_cond_timedwait((void *)c, (void *)m, end)); }
WEAK int tss_create(tss_t *key, tss_dtor_t destructor) { return status(pthread_key_create(key, destructor)); }
WEAK void tss_delete(tss_t key) { pthread_key_delete(key); }
WEAK int tss_set(tss_t key, void *value) { return status(pthread_setspecific(key, value)); }
WEAK void *tss_get(tss_t key) { return pthread_getspecific(key); }
