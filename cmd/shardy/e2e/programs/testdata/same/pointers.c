// These calls through pointers have other types than their functions, in ways that x86-64 tolerates.
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

static void *no_parameter() { return "result"; }
static void no_result(void *text) { puts(text); }
static int at_exit(void) { return puts("exit"); }
static void on_signal() { puts("signal"); }
static long by_value(const int *a, const int *b) { return *a - *b; }
static double scale(double x, int n) { return x * n; }
static float halve(float x) { return x / 2; }
static int negate(int n) { return -n; }

int main(void) {
  pthread_t thread;
  void *result;
  pthread_create(&thread, NULL, no_parameter, NULL);
  pthread_join(thread, &result);
  puts(result);
  pthread_create(&thread, NULL, (void *(*)(void *))no_result, "argument");
  pthread_join(thread, NULL);
  atexit((void (*)(void))at_exit);
  signal(SIGUSR1, on_signal);
  raise(SIGUSR1);
  int values[] = {3, 1, 2};
  qsort(values, 3, sizeof *values, (int (*)(const void *, const void *))by_value);

  double (*volatile wide)(double, long, char *, double) = (void *)scale;
  float (*volatile single)(float, float) = (void *)halve;
  int (*volatile old)() = negate;
  int (*volatile print)(const char *, ...) = printf;
  print("%d%d%d %g %g %d\n", values[0], values[1], values[2], wide(1.5, -3, "", 9), single(5, 7), old(4L, 5));
}
