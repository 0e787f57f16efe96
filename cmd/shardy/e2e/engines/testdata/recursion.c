// This program has no threads. It prints the clock, which follows the fuel, while it saves and resumes its calls.
#include <stdio.h>
#include <time.h>

static double walk(int depth, double x) {
  for (int i = 0; i < depth % 50; i++) x = x * 0.5 + i;
  if (depth % 20000 == 0) printf("%ld\n", (long)clock());
  if (depth % 4000 == 1) x += walk(-1500, x);
  return depth ? walk(depth > 0 ? depth - 1 : depth + 1, x) / 3 + x : x;
}

int main(void) {
  for (int i = 0; i < 5; i++) printf("%a\n", walk(100000, i));
}
