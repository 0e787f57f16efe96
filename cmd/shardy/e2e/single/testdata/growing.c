// This program adds 1 MiB to its heap in each round, and prints a hash and the clock. Its argument is the rounds.
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

int main(int argc, char **argv) {
  unsigned hash = 0;
  for (int round = atoi(argv[1]); round > 0; round--) {
    volatile char *added = malloc(1 << 20);
    if (!added) return fputs("out of memory\n", stderr), 1;
    for (int n = 0; n < 4000000; n++) hash = hash * 31 + (added[n & 255] += n);
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    printf("%x %ld\n", hash, now.tv_nsec);
  }
}
