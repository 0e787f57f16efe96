// Threads have their own variables and keys, and can exit early.
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>

static __thread long own = 5;
static pthread_key_t key;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_barrier_t barrier;
static sem_t done;
static long total;

static void add(void *value) {
  pthread_mutex_lock(&lock);
  total += (long)value;
  pthread_mutex_unlock(&lock);
  sem_post(&done);
}

static void *work(void *number) {
  own += (long)number;
  pthread_setspecific(key, number);
  pthread_barrier_wait(&barrier);
  pthread_exit((void *)own);
}

int main(void) {
  pthread_t threads[4];
  pthread_key_create(&key, add);
  pthread_barrier_init(&barrier, 0, 4);
  sem_init(&done, 0, 0);
  pthread_attr_t attributes;
  pthread_attr_init(&attributes);
  own = 100;
  for (long i = 0; i < 4; i++) pthread_create(&threads[i], &attributes, work, (void *)(i + 1));
  for (int i = 0; i < 4; i++) sem_wait(&done);
  for (int i = 0; i < 4; i++) {
    void *result;
    pthread_join(threads[i], &result);
    printf("%ld %ld %ld\n", (long)result, total, own);
  }
}
