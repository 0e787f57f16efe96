// This file reports what a job cannot do.
#include "internal.h"
#include <stdio.h>

void __shardy_note(const char *subject, const char *text) {
  const char *parts[] = {"shardy: ", subject, ": ", text, "\n"};
  for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) write(STDERR_FILENO, parts[i], strlen(parts[i]));
}

// The program traps, because --ok-status could turn an exit status into a success.
void __shardy_fail(const char *subject, const char *text) {
  fflush(NULL);
  __shardy_note(subject, text);
  abort();
}

void *__shardy_allocate(size_t size) {
  void *memory = calloc(size, 1);
  if (!memory) __shardy_fail("out of memory", "raise --memory");
  return memory;
}
