// This program prints the values that programs use as seeds, and then the number of rounds that fit into 5 ms.
#include <fcntl.h>
#include <stdio.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

// With this import and a file lib.zip, the linker takes the program for the Python runtime.
__attribute__((import_module("shardy"), import_name("call_depth_left"))) int call_depth_left(void);

static long long now(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec * 1000000000ll + t.tv_nsec;
}

int main(void) {
  struct timeval date;
  gettimeofday(&date, 0);
  unsigned random = 0, rounds = 0;
  read(open("/dev/urandom", O_RDONLY), &random, sizeof random);
  printf("%d %d %u %u", (int)time(0), (int)date.tv_usec, (unsigned)now(), random);
  for (long long end = now() + 5000000; now() < end; rounds++)
    for (volatile int i = 0; i < 10000; i++) {}
  printf(" %u", rounds);
  return call_depth_left() <= 0;
}
