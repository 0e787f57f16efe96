// These threads race for one variable, in their own code, in the C library and deep in a recursion.
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static volatile unsigned long shared;

static long descend(long depth, long n) {
  char text[32];
  if (depth % 100 == 0) shared = shared * 31 + snprintf(text, sizeof text, "%g", (double)shared / n);
  return depth ? (descend(depth - 1, n) ^ shared) + depth : n;
}

static void *work(void *number) {
  long n = (long)number;
  for (int round = 0; round < 20; round++) {
    for (int i = 0; i < 100000 * n; i++) shared = shared * 3 + n;
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    printf("%ld %lx %ld\n", n, descend(5000 * n, n), now.tv_nsec);
    if (round % 7 == n) usleep(1500);
  }
  return NULL;
}

int main(void) {
  pthread_t threads[3];
  for (long n = 0; n < 3; n++) pthread_create(&threads[n], NULL, work, (void *)(n + 2));
  work((void *)1);
  for (long n = 0; n < 3; n++) pthread_join(threads[n], NULL);
}
