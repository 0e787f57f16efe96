// Reads one number per line and prints its prime factors, like factor(1). To run it as a job,
// build it with wasi-libc:
//
//   shardy cc -O2 -o factor.wasm factor.c
//   shardy run factor.wasm --input input.txt --split lines
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

int main(void) {
  char line[64], *end;
  while (fgets(line, sizeof line, stdin)) {
    errno = 0;
    uint64_t n = strtoull(line, &end, 10);
    if (end == line || errno || (*end != '\n' && *end != '\r' && *end)) {
      fprintf(stderr, "factor: not a 64-bit number: %s", line);
      return 1;
    }
    printf("%" PRIu64 ":", n);
    for (uint64_t p = 2; n > 1; p += p > 2 ? 2 : 1) {
      if (p > n / p) p = n;
      for (; n % p == 0; n /= p) printf(" %" PRIu64, p);
    }
    putchar('\n');
  }
  return 0;
}
