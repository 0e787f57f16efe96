// This program writes the saved calls of a stack itself. Its input is the number of copies of one call, and a seed for damaging
// them, or 0.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

__attribute__((import_module("shardy"), import_name("switch_stack"))) void switch_stack(uint32_t, uint32_t, uint32_t, uint32_t);

enum { WORDS = 1 << 16 };
static uint32_t stack[WORDS];
static volatile unsigned sum;
static unsigned copies, passes;

#define TEN(x) x x x x x x x x x x

__attribute__((noinline)) static void victim(void) {
  switch_stack(0, 0, 0, 0);
  TEN(TEN(TEN(sum += 3; sum ^= 5; sum *= 7; sum -= 9;)))
  if (++passes < copies) return;
  printf("%u\n", passes);
  exit(0);
}

static void begin(void) {
  __asm__ volatile(".globaltype __stack_pointer, i64\nlocal.get %0\nglobal.set __stack_pointer" ::"r"(stack + WORDS));
  victim();
}

int main(void) {
  unsigned seed;
  if (scanf("%u %u", &copies, &seed) != 2) return 2;
  switch_stack((uintptr_t)stack, (uintptr_t)begin, 0, 0);

  // The frame of victim lies below two of switch_stack. Each ends with its size.
  uint32_t *end = stack + 1 + stack[0] / 4;
  for (int n = 0; n < 2; n++) end -= end[-1] / 4;
  int words = end[-1] / 4;
  for (unsigned n = 1; n < copies; n++, end += words) memcpy(end, end - words, 4 * words);
  stack[0] = 4 * (end - stack - 1);
  srand(seed);
  for (int n = 0; seed && n < 2; n++) end[-1 - rand() % (3 * words)] = rand() % 4 ? rand() % 24 : rand();
  switch_stack((uintptr_t)stack, 0, 0, 0);
}
