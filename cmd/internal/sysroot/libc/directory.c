// WASI has no working directory, so a program that runs during a build is told the one of its caller.
#include "internal.h"

__attribute__((constructor(101))) void __shardy_enter_directory(void) {
  const char *directory = getenv("SHARDY_BUILD_DIRECTORY");
  if (directory && chdir(directory)) __shardy_fail(directory, "cannot enter the working directory");
}
