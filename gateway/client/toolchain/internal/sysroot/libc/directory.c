// WASI has no working directory. A job gets /work if it exports this function, and a program that runs during a build is
// told the directory of its caller. Under any other host, the program stays in /.
#include "internal.h"

__attribute__((constructor(101))) void shardy_enter_directory(void) {
  const char *directory = getenv("SHARDY_BUILD_DIRECTORY");
  if (chdir(directory ?: "/work") && directory) __shardy_fail(directory, "cannot enter the working directory");
  errno = 0;
}
