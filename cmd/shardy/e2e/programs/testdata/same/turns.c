// These threads depend on getting their turns: they poll, starve each other, are cancelled, and end the program.
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <threads.h>
#include <unistd.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t never = PTHREAD_COND_INITIALIZER;
static pthread_barrier_t barrier;
static sem_t started;
static int done, cells[2][300];

static void *hog(void *unused) {
  sem_post(&started);
  for (int stop = 0; !stop;) {
    pthread_mutex_lock(&lock);
    for (volatile int i = 0; i < 100000; i++) {}
    stop = done;
    pthread_mutex_unlock(&lock);
  }
  return NULL;
}

static void say(void *text) { puts(text); }
static void unlock(void *mutex) { printf("unlocked %d\n", pthread_mutex_unlock(mutex)); }

static void *wait_forever(void *unused) {
  pthread_mutex_lock(&lock);
  pthread_cleanup_push(unlock, &lock);
  sem_post(&started);
  for (;;) pthread_cond_wait(&never, &lock);
  pthread_cleanup_pop(0);
}

static void *spin_forever(void *unused) {
  pthread_cleanup_push(say, "stopped");
  pthread_setcanceltype(PTHREAD_CANCEL_ASYNCHRONOUS, NULL);
  sem_post(&started);
  for (volatile int forever = 1; forever;) {}
  pthread_cleanup_pop(0);
  return NULL;
}

static void *diffuse(void *number) {
  long n = (long)number;
  for (int step = 0; step < 20; step++) {
    cells[!(step % 2)][n] = (cells[step % 2][(n + 1) % 300] * 3 + cells[step % 2][n] + n) % 1000;
    pthread_barrier_wait(&barrier);
  }
  return NULL;
}

// The allocator and the streams must survive the ends of turns.
static FILE *lines;
static struct { _Atomic uint8_t small; _Atomic uint16_t medium; _Atomic uint32_t bits; _Atomic int64_t large; } counters;

static int allocate(void *number) {
  char *kept[64] = {0};
  int intact = 0;
  for (int i = 0; i < 20000; i++) {
    char **slot = &kept[i * 7 % 64];
    intact += !*slot || **slot == (long)number;
    free(*slot);
    *slot = memset(malloc(i % 300 + 1), (long)number, i % 300 + 1);
    fprintf(lines, "%6d %d\n", i, i % 10);
    counters.small += 3;
    counters.medium -= 5;
    counters.bits ^= i * 2654435761u * (long)number;
    for (int64_t old = counters.large; !atomic_compare_exchange_weak(&counters.large, &old, old + ((int64_t)i << 24));) {}
  }
  return intact;
}

static void *say_slowly(void *text) {
  volatile char large[1 << 20];
  large[0] = *(char *)text;
  flockfile(stdout);
  putchar(large[0]);
  sem_post(&started);
  usleep(1000);
  putchar(large[0]);
  funlockfile(stdout);
  return NULL;
}

static void *finish(void *main_thread) {
  pthread_join(*(pthread_t *)main_thread, NULL);
  puts("last");
  exit(0);
}

static pthread_t start(void *(*function)(void *)) {
  pthread_t t;
  pthread_create(&t, NULL, function, NULL);
  sem_wait(&started);
  return t;
}

static void cancel(pthread_t t) {
  void *result;
  pthread_cancel(t);
  pthread_join(t, &result);
  printf("cancelled %d\n", result == PTHREAD_CANCELED);
}

int main(void) {
  sem_init(&started, 0, 0);
  pthread_t t = start(hog), many[300];
  pthread_mutex_lock(&lock);
  done = 1;
  pthread_mutex_unlock(&lock);
  pthread_join(t, NULL);
  cancel(start(wait_forever));
  cancel(start(spin_forever));

  pthread_attr_t small;
  pthread_attr_init(&small);
  pthread_attr_setstacksize(&small, 100000);
  pthread_barrier_init(&barrier, NULL, 300);
  for (long n = 0; n < 300; n++) pthread_create(&many[n], &small, diffuse, (void *)n);
  for (long n = 0; n < 300; n++) pthread_join(many[n], NULL);
  printf("%d %d\n", cells[0][0], cells[0][299]);

  for (long n = 0; n < 12; n++) {
    pthread_attr_setstacksize(&small, n ? 8 << 20 : 1 << 30);
    pthread_create(&many[n], &small, say_slowly, &"abcdefghijkl"[n]);
    sem_wait(&started);
  }
  for (long n = 0; n < 12; n++) pthread_join(many[n], NULL);
  static _Atomic __int128 wide;
  wide += 3;
  printf(" %d\n", (int)(wide ^= 5));

  lines = tmpfile();
  thrd_t allocators[3];
  for (long n = 0; n < 3; n++) thrd_create(&allocators[n], allocate, (void *)(n + 1));
  for (int n = 0, intact; n < 3; n++) {
    thrd_join(allocators[n], &intact);
    printf("%d ", intact);
  }
  rewind(lines);
  int whole = 0;
  for (int a, b; fscanf(lines, "%d %d", &a, &b) == 2;) whole += a % 10 == b;
  printf("%d %d %d %u %ld\n", whole, counters.small, counters.medium, counters.bits, counters.large);

  static pthread_t self;
  self = pthread_self();
  pthread_create(&t, NULL, finish, &self);
  pthread_exit(NULL);
}
