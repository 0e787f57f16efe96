// These formats are right on 64-bit Linux, where long, int64_t, size_t and time_t have the same size.
#include <stdint.h>
#include <stdio.h>
#include <time.h>

int main(void) {
  int64_t large = -1;
  sscanf("5000000000", "%ld", &large);
  printf("%d %-14ld| %lx %llu "
         "%ld %s\n", 1, large, (uint64_t)large, sizeof(int), (time_t)7, "end");
  printf("%d %d %d\n", __builtin_popcountl(large), __builtin_clzl(large), __builtin_ctzl(large << 25));
}
