// glibc moves to the end of a file that is opened only for appending, and programs ask ftell whether it is empty.
#include "internal.h"
#include <stdio.h>

typeof(fopen) __real_fopen;
typeof(freopen) __real_freopen;

static FILE *positioned(FILE *file, const char *mode) {
  int error = errno;
  if (file && *mode == 'a' && !strchr(mode, '+')) fseeko(file, 0, SEEK_END);
  errno = error;
  return file;
}

FILE *__wrap_fopen(const char *path, const char *mode) { return positioned(__real_fopen(path, mode), mode); }

FILE *__wrap_freopen(const char *path, const char *mode, FILE *file) {
  return positioned(__real_freopen(path, mode, file), mode);
}
