// C++ casts its pointers to functions too.
#include <cstdio>
#include <pthread.h>

namespace work {
static void print(const char *text) { std::puts(text); }
int twice(int n) { return 2 * n; }
} // namespace work

int main() {
  pthread_t thread;
  pthread_create(&thread, nullptr, reinterpret_cast<void *(*)(void *)>(work::print), const_cast<char *>("thread"));
  pthread_join(thread, nullptr);
  int (*volatile hidden)(long, void *) = reinterpret_cast<int (*)(long, void *)>(work::twice);
  auto known = reinterpret_cast<int (*)(long, void *)>(work::twice);
  std::printf("%d %d\n", hidden(20, nullptr), known(21, nullptr));
}
