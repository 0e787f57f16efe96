// This file is linked only if the compiler has not renamed main: if it has three parameters, or is "void main()".
#include "internal.h"

int unusual_main(int, char **, char **) __asm__("main");

WEAK __attribute__((optnone, noinline)) int __main_argc_argv(int count, char **arguments) {
  return unusual_main(count, arguments, environ);
}
