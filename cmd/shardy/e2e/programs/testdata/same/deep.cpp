// These recursions are far deeper than the stack of any engine, also in a thread, and with an exception from the bottom.
#include <cstdio>
#include <thread>

static char seen[250][250];

static int fill(int x, int y) {
  if (x < 0 || y < 0 || x >= 250 || y >= 250 || seen[x][y]) return 0;
  seen[x][y] = 1;
  return 1 + fill(x + 1, y) + fill(x - 1, y) + fill(x, y + 1) + fill(x, y - 1);
}

struct Counted {
  long &count;
  ~Counted() { count++; }
};

static double descend(int depth, double x, long &count, bool throws) {
  Counted counted{count};
  volatile int local = depth;
  if (!depth && throws) throw x;
  return depth ? descend(depth - 1, x * 0.999 + 1, count, throws) * 0.5 + x + local : x;
}

int main() {
  long count = 0, other = 0;
  double sum = 0;
  std::thread thread([&] {
    for (int i = 0; i < 10; i++) sum += descend(50000, i, other, false);
  });
  printf("%d\n", fill(0, 0));
  for (int i = 0; i < 10; i++) {
    try {
      printf("%.17g\n", descend(60000, i, count, i % 2));
    } catch (double x) {
      printf("caught %.17g\n", x);
    }
  }
  thread.join();
  printf("%ld %ld %.17g\n", count, other, sum);
}
