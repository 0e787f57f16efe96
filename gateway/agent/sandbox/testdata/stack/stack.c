// Uses the stack in the way that its input names, and prints a result and the sum of its global array.
#include <alloca.h>
#include <stdio.h>

#define SEPARATE __attribute__((noinline))

static volatile char global[200000];

// SUM touches only the two ends of an array, so that an overflow need not trap by chance.
#define SUM(v, n) ((v)[0] = 2, (v)[(n) - 1] = 3, (v)[0] + (v)[(n) - 1])

SEPARATE int fixed(unsigned n) {
  volatile char v[100000];
  return SUM(v, n);
}
SEPARATE int huge(unsigned n) {
  volatile char v[20000000];
  return SUM(v, n);
}
SEPARATE int leaf(unsigned n) {
  volatile char v[n];
  return SUM(v, n);
}
SEPARATE int wide(unsigned n) {
  volatile struct { char bytes[32]; } v[n / 32];
  return SUM((volatile char *)v, n);
}
SEPARATE int aligned(unsigned n) {
  _Alignas(32) volatile char v[n];
  return SUM(v, n);
}
// The optimiser subtracts the start of the segment from the array's address, which resembles an allocation.
SEPARATE int sieve(unsigned segment) {
  int first = segment * 1024, n = segment / 20, count = 0;
  char v[n];
  for (int i = 0; i < n; i++) v[i] = i | 1;
  for (int p = 2; p < 50; p++)
    for (int j = (first + p - 1) / p * p; j < first + n; j += p) v[j - first] = 0;
  for (int i = 0; i < n; i++) count += !!v[i];
  return count;
}
SEPARATE int caller(unsigned n) {
  volatile char v[n];
  return SUM(v, n) * leaf(16) / 5;
}
SEPARATE int two(unsigned n) {
  volatile char v[n > 1000000 ? 40000000 : 1600], w[n % 7 + 2];
  return SUM(v, 1600) * SUM(w, 2) / 5;
}
SEPARATE int distance(unsigned n) {
  _Alignas(32) volatile char v[64];
  volatile char *p = v;
  for (; n; n /= 2) *p++ = n % 2;
  return p - v;
}
SEPARATE int repeated(unsigned n) {
  volatile char *v = 0;
  for (unsigned i = 0; i < n; i += 1000) *(v = alloca(1000)) = 0;
  return SUM(v, 1000);
}
SEPARATE int nested(unsigned n) {
  volatile char v[10000];
  v[n % sizeof v] = 0;
  return (n > sizeof v ? nested(n - sizeof v) : 5) + v[n % sizeof v];
}

static char filled[50][50];

SEPARATE static int flood(unsigned x, unsigned y, unsigned n) {
  if (x >= n || y >= n || filled[x][y]) return 0;
  filled[x][y] = 1;
  return flood(x + 1, y, n) + flood(x - 1, y, n) + flood(x, y + 1, n) + flood(x, y - 1, n) + filled[x][y];
}
int fill(unsigned n) { return flood(0, 0, n); }

#ifdef SWITCHING
// A program that has been through Asyncify exports this name, and may run functions on other stacks.
__asm__(".globaltype __stack_pointer, i32");
__attribute__((export_name("asyncify_start_unwind"), constructor)) void use_another_stack(void) {
  static _Alignas(16) char other[4096];
  char *own;
  __asm__ volatile("global.get __stack_pointer\nlocal.set %0" : "=r"(own));
  __asm__ volatile("local.get %0\nglobal.set __stack_pointer" : : "r"(other + sizeof other));
  caller(100);
  __asm__ volatile("local.get %0\nglobal.set __stack_pointer" : : "r"(own));
}
#endif

int main(void) {
  int (*ways[])(unsigned) = {fixed, huge, leaf, wide, aligned, caller, two, repeated, nested, distance, sieve, fill};
  unsigned way, n, sum = 0;
  if (scanf("%u %u", &way, &n) != 2) return 1;
  int result = ways[way](n);
  for (unsigned i = 0; i < sizeof global; i++) sum += global[i];
  printf("%d %u", result, sum);
}
