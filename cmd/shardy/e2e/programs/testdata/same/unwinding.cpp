// Most of this program's time passes in destructors and handlers, while several exceptions are in flight.
#include <cstdio>
#include <stdexcept>
#include <string>

static unsigned hash;
static void descend(int depth);

static void work(unsigned seed) {
  for (int i = 0; i < 2000; i++) hash = (hash ^ hash >> 7) * 31 + seed + std::uncaught_exceptions();
}

struct Guard {
  int depth;
  ~Guard() {
    try {
      descend(depth / 2);
    } catch (const std::exception &e) {
      work(e.what()[1]);
    }
  }
};

static void descend(int depth) {
  if (depth == 0) throw std::runtime_error(std::to_string(hash));
  Guard guard{depth};
  try {
    descend(depth - 1);
  } catch (...) {
    work(depth);
    throw;
  }
}

int main() {
  try {
    descend(12);
  } catch (const std::exception &e) {
    std::printf("%s %u\n", e.what(), hash);
  }
}
