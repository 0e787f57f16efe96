// This program keeps changing 20 MiB for a few seconds, and prints a hash.
#include <stdio.h>
#include <string.h>

#define WORDS (20 << 17)

static unsigned long long state[WORDS];

int main(void) {
  unsigned long long hash = 1;
  memset(state, 1, sizeof state);
  for (int round = 0; round < 600; round++)
    for (unsigned i = 0; i < WORDS; i++) hash += (state[i] += hash * 6364136223846793005ull + i) >> 31;
  printf("%llu\n", hash);
}
