// This header has the declarations that the files of this directory share.
#pragma once
#include <errno.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

// A program may define its own function with the name of a library function.
#define WEAK __attribute__((weak))

enum { NANOSECONDS = 1000000000, OPEN_FILES = 256 };

static inline int fail_with(int error) {
  errno = error;
  return -1;
}

// __shardy_note writes a line to standard error, and __shardy_fail then ends the program.
void __shardy_note(const char *subject, const char *text);
_Noreturn void __shardy_fail(const char *subject, const char *text);

// __shardy_allocate returns zeroed memory, or ends the program.
void *__shardy_allocate(size_t size);

// __shardy_now returns the time of the monotonic clock in nanoseconds, without calling __shardy_on_clock.
uint64_t __shardy_now(void);

// __shardy_idle lets some nanoseconds pass, in which no thread runs.
void __shardy_idle(uint64_t nanoseconds);

// This hook is set once there is a timer or a signal, so that other programs do not link their code. It runs the current thread's
// handlers, and reports whether a signal has arrived for that thread.
extern bool (*__shardy_on_clock)(void);

// This hook is set once there is a timer or a second thread. It lets other threads run for some nanoseconds, or for one turn each,
// and returns false if a handler has interrupted that.
extern bool (*__shardy_on_yield)(uint64_t nanoseconds);
