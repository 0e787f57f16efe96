// These are the older functions of glibc that wasi-libc declares without defining them.
#include "internal.h"
#include <stdio.h>

WEAK void *memalign(size_t alignment, size_t size) { return aligned_alloc(alignment, size); }
WEAK void *valloc(size_t size) { return aligned_alloc(getpagesize(), size); }

WEAK char *gets(char *line) {
  size_t length = 0;
  int c;
  while ((c = getchar()) != EOF && c != '\n') line[length++] = c;
  if (c == EOF && !length) return NULL;
  line[length] = 0;
  return line;
}
