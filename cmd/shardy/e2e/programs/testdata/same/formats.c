// These formats are right on 64-bit Linux, where long, int64_t, size_t and time_t have the same size.
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <time.h>

#define SHOW(x) printf("%d %*ld%% \\ \"%d\"\n", 1, 5, x, 3)

static void say(int level, const char *format, ...) {
  va_list arguments;
  va_start(arguments, format);
  vprintf(format, arguments);
  va_end(arguments);
}

int main(void) {
  int64_t large = -1;
  sscanf("5000000000", "%ld", &large);
  printf("%d %-14ld| %lx %llu "
         "%ld %s\n", 1, large, (uint64_t)large, sizeof(int), (time_t)7, "end");
  printf("%d %d %d\n", __builtin_popcountl(large), __builtin_clzl(large), __builtin_ctzl(large << 25));
  printf("%d %d\n", __builtin_ffsl(large << 25), __builtin_parityl(large));
  SHOW(large);
  SHOW(7L);
  say(0, "%s %ld %llu %g\n", "text" + 1, large, sizeof(int), 0.5);
  long long old = 0;
  sscanf("1 7", "%*d %Ld", &old);
  printf("%Ld %qd %llf\n", old, old, 1.5L);
  printf("%.1f%\n(%d%) %d\n", 2.5, 3, 4);
  volatile double negative = -3, huge = 5e9;
  printf("%u %u\n", (unsigned)negative, (unsigned)huge);
  volatile float undefined = __builtin_nanf("");
  printf("%d %d %d %d %lld\n", (int)negative, (int)huge, (int)-huge, (int)undefined, (long long)(huge * huge));
  printf("%d %x %hhd %s\n", large << 31 ^ large << 40, large, large << 8, "end");
  char *variable = "%d %*ld%% %llu %x %s %u %g %Ld %s\n";
  printf(variable, 1, 5, large << 40, sizeof(int), large, "a", large, 0.5, old, "end");
  say(0, variable, large, 5, 7L, large, 3, "b", large, 0.5, old, "end");
}
