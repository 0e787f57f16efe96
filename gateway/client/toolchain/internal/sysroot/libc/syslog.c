// A job has no system log, so its messages go to standard error.
#include "internal.h"
#include <stdio.h>
#include <syslog.h>

static const char *identity;
static int mask = LOG_UPTO(LOG_DEBUG);

WEAK void openlog(const char *name, int options, int facility) { identity = name; }
WEAK void closelog(void) { identity = NULL; }

WEAK int setlogmask(int wanted) {
  int previous = mask;
  if (wanted) mask = wanted;
  return previous;
}

WEAK void vsyslog(int priority, const char *format, va_list arguments) {
  if (!(mask & LOG_MASK(LOG_PRI(priority)))) return;
  fprintf(stderr, "%s: ", identity ?: program_invocation_short_name ?: "program");
  vfprintf(stderr, format, arguments);
  if (!*format || format[strlen(format) - 1] != '\n') fputc('\n', stderr);
}

WEAK void syslog(int priority, const char *format, ...) {
  va_list arguments;
  va_start(arguments, format);
  vsyslog(priority, format, arguments);
  va_end(arguments);
}
