// Nothing can interrupt a program, so timers and other threads get their turn when it sleeps or yields, and timers also
// when it reads a clock.
// The linker directs the C library's calls to the functions whose names begin with __wrap_.
#include "internal.h"
#include <wasi/api.h>

void (*__shardy_on_clock)(void);
void (*__shardy_on_yield)(void);

typeof(__wasi_clock_time_get) __real___wasi_clock_time_get;
typeof(__wasi_poll_oneoff) __real___wasi_poll_oneoff;

const struct __clockid { __wasi_clockid_t id; } __shardy_cpu_clock = {__WASI_CLOCKID_PROCESS_CPUTIME_ID};

uint64_t __shardy_now(void) {
  uint64_t now;
  if (__real___wasi_clock_time_get(__WASI_CLOCKID_MONOTONIC, 1, &now)) abort();
  return now;
}

__wasi_errno_t __wrap___wasi_clock_time_get(__wasi_clockid_t clock, uint64_t precision, uint64_t *now) {
  if (__shardy_on_clock) __shardy_on_clock();
  // A program that runs during a build has no CPU clock, but its monotonic clock starts at zero too.
  if (__real___wasi_clock_time_get(clock, precision, now)) *now = __shardy_now();
  return 0;
}

__wasi_errno_t __wrap___wasi_poll_oneoff(const __wasi_subscription_t *in, __wasi_event_t *out, size_t n, size_t *done) {
  if (__shardy_on_yield) __shardy_on_yield();
  __wasi_errno_t error = __real___wasi_poll_oneoff(in, out, n, done);
  if (__shardy_on_clock) __shardy_on_clock();
  return error;
}

WEAK int sched_yield(void) {
  if (__shardy_on_yield) __shardy_on_yield();
  return 0;
}
