// These names are not in descriptors.c, which every program links, because a program may have a variable named dup.
#include "internal.h"

int __shardy_dup(int), __shardy_dup2(int, int);

WEAK int dup(int fd) { return __shardy_dup(fd); }
WEAK int dup2(int fd, int to) { return __shardy_dup2(fd, to); }
