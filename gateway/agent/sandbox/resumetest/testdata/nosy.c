// This program computes within nested calls, and prints hashes of its whole memory, including the wrapper's workspace.
// The chunk has a seed, the number of rounds, the size of the memory, and whether to overwrite parts of it.
#include <stdio.h>

static unsigned long long x;

__attribute__((noinline)) static double descend(int depth, double carried) {
  if (depth) return descend(depth - 1, carried * 1.5) + depth * carried + (x & 7);
  for (int i = 0; i < 20000000; i++) x = (x ^ x >> 7) * 5 + i;
  return carried;
}

int main(void) {
  unsigned rounds, size, writes;
  if (scanf("%llu %u %u %u", &x, &rounds, &size, &writes) != 4) return 1;
  for (unsigned round = 0; round < rounds; round++) {
    double sum = descend(x % 40, round);
    for (unsigned at = 1024; at < size; at += 8) x = x * 31 + *(volatile unsigned long long *)at;
    if (writes) // The workspace lies between the heap and the stack.
      for (unsigned at = 1 << 20; at < (unsigned)&rounds - (64 << 10); at += 20000) *(volatile char *)at = x;
    printf("%llx %g\n", x, sum);
  }
}
