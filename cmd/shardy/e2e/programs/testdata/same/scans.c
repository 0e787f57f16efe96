// scanf fills a long and an int64_t alike, also if the format is in a variable or passes through another function.
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>

struct record { char name[8]; long small; int64_t large[2]; } global;

static void parse(const char *text, const char *format, ...) {
  va_list pointers;
  va_start(pointers, format);
  vsscanf(text, format, pointers);
  va_end(pointers);
}

int main(int argc, char **argv) {
  struct record local = {0}, *p = &local;
  int64_t large = -1;
  size_t sizes[2] = {7, 7};
  char *format = "%*ld %[^]% ] %ld %ld %ld %ld %llu";
  sscanf("1 ab -2 -3 5000000000 4 5", format, p->name, &p->small, &p->large[argc], &global.large[1], &large, sizes);
  printf("%s %ld %ld %ld %ld %ld\n", p->name, p->small, p->large[0], p->large[1], global.large[1], large);
  parse("-6 -7", "%ld %ld", &large, &local.small);
  printf("%ld %ld %zu %zu\n", large, local.small, sizes[0], sizes[1]);
}
