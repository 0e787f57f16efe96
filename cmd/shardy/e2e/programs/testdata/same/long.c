// These results depend on the sizes and the types of 64-bit Linux.
#include <inttypes.h>
#include <limits.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/types.h>
#include <time.h>

#define TYPE(T) _Generic((T)0, int: "int", long: "long", unsigned long: "unsigned long", default: "other")

int main(void) {
  printf("%zu %zu %zu %zu\n", sizeof(long), sizeof(size_t), sizeof(void *), sizeof(void (*)(void)));
  puts(TYPE(int64_t)), puts(TYPE(uint64_t)), puts(TYPE(intmax_t)), puts(TYPE(ptrdiff_t)), puts(TYPE(uint_fast32_t));
  puts(TYPE(off_t)), puts(TYPE(time_t)), puts(TYPE(ssize_t)), puts(PRId64 PRIuFAST16 SCNdFAST32 PRIxPTR);
  printf("%ld %lu %zu %td %" PRIuFAST32 "\n", LONG_MIN, ULONG_MAX, SIZE_MAX, PTRDIFF_MAX, UINT_FAST32_MAX);
  printf("%ld %lu %ld %ld\n", atol("10000000000"), strtoul("-1", NULL, 10), labs(-(1L << 40)), strtol("99999999999999999999", NULL, 0));

  volatile unsigned small = 1;
  volatile long negative = -1;
  printf("%d\n", negative < small);

  unsigned long state = 42;
  long hits = 0;
  for (int i = 0; i < 100000; i++) {
    state = (state * 25214903917UL + 11) % (1UL << 48);
    hits += state >> 47;
  }
  printf("%lu %ld\n", state, hits);

  // These operations are calls into compiler-rt.
  volatile long double a = 1.5L, b = -2, nan = __builtin_nanl("");
  printf("%d %d %d %d %d %d %ld\n", a < b, a >= b, a == a, b <= a, nan != nan, nan > a, (long)(a * 1e12L / b));
  volatile unsigned __int128 wide = (unsigned __int128)state * state;
  printf("%lu\n", (unsigned long)(wide % 1000000007 + wide / state));

  void *volatile absurd = malloc(SIZE_MAX / 4);
  printf("%d\n", !absurd);
}
