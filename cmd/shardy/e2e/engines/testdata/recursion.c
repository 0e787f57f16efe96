// This program has no threads. It prints the clock, which follows the fuel, while it saves and resumes its calls.
#include <stdio.h>
#include <time.h>

static volatile long cells[8];

__attribute__((noinline)) static void loop(void) {
  for (long i = 0; i < cells[0]; i++) cells[1]++;
}

// The call that has the most live variables leads to a stop only in segments.
static long rotate(long depth) {
  long a = cells[2], b = cells[3], c = cells[4], d = cells[5], e = cells[6];
  loop();
  cells[3] = a, cells[4] = b, cells[5] = c, cells[6] = d, cells[2] = e + 1;
  return depth ? cells[7] = rotate(depth - 1) + cells[2] : 0;
}

static double walk(int depth, double x) {
  for (int i = 0; i < depth % 50; i++) x = x * 0.5 + i;
  if (depth % 20000 == 0) printf("%ld\n", (long)clock());
  if (depth % 4000 == 1) x += walk(-1500, x);
  return depth ? walk(depth > 0 ? depth - 1 : depth + 1, x) / 3 + x : x;
}

int main(void) {
  printf("%ld\n", rotate(100000));
  for (int i = 0; i < 5; i++) printf("%a\n", walk(100000, i));
}
