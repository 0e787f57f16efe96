// On x86-64, an int, a long and a pointer share one register, so these calls work despite their types.
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static int count(const char *first, ...) {
  va_list rest;
  va_start(rest, first);
  int n = 1;
  while (va_arg(rest, char *)) n++;
  n += va_arg(rest, int);
  va_end(rest);
  return n;
}

static long compare(const int *a, const int *b) { return *a - *b; }
static void *work(int number) { return printf("thread %d\n", number), NULL; }
static int twice(int n) { return 2 * n; }
static long thrice(long n) { return 3 * n; }
static long (*volatile functions[])(long) = {(long (*)(long))twice, thrice};

int main(void) {
  printf("%d %d %ld %s\n", strlen("four"), 5, 6, "end");
  printf("%d\n", count("a", "b", "c", 0, 10));
  int values[] = {3, -1, 2};
  qsort(values, 3, sizeof *values, (int (*)(const void *, const void *))compare);
  printf("%d %d %d\n", values[0], values[1], values[2]);
  printf("%d %ld\n", (int)functions[0](4), functions[1](1L << 40));
  printf("%d\n", (int)((long (*)(long))twice)(values[1])); // The optimiser makes this a direct call.
  pthread_t thread;
  pthread_create(&thread, NULL, (void *(*)(void *))work, (void *)7);
  pthread_join(thread, NULL);

  // The library's own variadic calls have several ints in a row.
  fputs(asctime(gmtime(&(time_t){1000000000})), stdout);
}
