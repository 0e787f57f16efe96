// This file implements err.h and error.h.
#include "internal.h"
#include <err.h>
#include <error.h>
#include <stdio.h>

static void report(const char *format, va_list arguments, const char *cause) {
  fprintf(stderr, "%s: ", program_invocation_short_name ?: "program");
  if (format) vfprintf(stderr, format, arguments);
  fprintf(stderr, "%s%s\n", format && *cause ? ": " : "", cause);
}

#define REPORT(cause)               \
  va_list arguments;                \
  va_start(arguments, format);      \
  report(format, arguments, cause); \
  va_end(arguments)

WEAK void warn(const char *format, ...) { REPORT(strerror(errno)); }
WEAK void warnx(const char *format, ...) { REPORT(""); }

WEAK void err(int status, const char *format, ...) {
  REPORT(strerror(errno));
  exit(status);
}

WEAK void errx(int status, const char *format, ...) {
  REPORT("");
  exit(status);
}

WEAK unsigned error_message_count;

WEAK void error(int status, int number, const char *format, ...) {
  fflush(stdout);
  REPORT(number ? strerror(number) : "");
  error_message_count++;
  if (status) exit(status);
}

WEAK void error_at_line(int status, int number, const char *file, unsigned line, const char *format, ...) {
  fflush(stdout);
  if (file) fprintf(stderr, "%s:%u: ", file, line);
  REPORT(number ? strerror(number) : "");
  error_message_count++;
  if (status) exit(status);
}
