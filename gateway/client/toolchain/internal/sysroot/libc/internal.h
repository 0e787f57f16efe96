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

// These hooks are set while there is a timer, and once there is a second thread. A program without them does not link
// their code. The first returns the nanoseconds until a handler will interrupt a sleep, or 0 if none will. The second lets
// other threads run for some nanoseconds, or for one turn each.
extern uint64_t (*__shardy_on_clock)(void);
extern void (*__shardy_on_yield)(uint64_t nanoseconds);
