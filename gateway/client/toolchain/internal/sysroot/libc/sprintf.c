// Programs append with sprintf(text, "%s...", text), which works with glibc. wasi-libc would clear the text first.
#include "internal.h"
#include <stdarg.h>
#include <stdio.h>

WEAK int vsprintf(char *to, const char *format, va_list arguments) {
  char small[512];
  int length = vsnprintf(small, sizeof small, format, arguments); // In WebAssembly, a va_list is passed by value.
  if (length < 0) return length;
  char *text = length < sizeof small ? small : __shardy_allocate(length + 1);
  if (text != small) vsnprintf(text, length + 1, format, arguments);
  memcpy(to, text, length + 1);
  if (text != small) free(text);
  return length;
}
