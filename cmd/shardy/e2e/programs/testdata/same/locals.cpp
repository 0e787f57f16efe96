// A thread uses its own thread-local variables, and those of another thread through pointers.
#include <cstdint>
#include <cstdio>
#include <string>
#include <thread>

thread_local int count = 1;
alignas(64) thread_local double values[4] = {1, 2, 3, 4};
thread_local std::string name = "new";

int main(int one, char **) {
  count = 10;
  name = "main";
  std::thread([one, theirs = &count, their_name = &name] {
    *theirs += 5;
    count += 100;
    values[one - 1] = values[one + 1] * count;
    name += *their_name;
    volatile uintptr_t address = uintptr_t(values);
    printf("%d %d %g %s %d\n", count, *theirs, values[0], name.c_str(), int(address % 64));
  }).join();
  printf("%d %g %s\n", count, values[0], name.c_str());
}
