// This file lets other threads run while one sleeps, and delivers the signals of timers when it sleeps or reads a clock.
// The linker directs the C library's calls to the functions whose names begin with __wrap_.
#include "internal.h"
#include <wasi/api.h>

bool (*__shardy_on_clock)(void);
bool (*__shardy_on_yield)(uint64_t nanoseconds);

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

// duration returns the nanoseconds for which a subscription waits.
static uint64_t duration(const __wasi_subscription_t *s) {
  if (s->u.tag != __WASI_EVENTTYPE_CLOCK) return 0;
  uint64_t now = 0, end = s->u.u.clock.timeout;
  if (s->u.u.clock.flags && __real___wasi_clock_time_get(s->u.u.clock.id, 1, &now)) return 0;
  return end > now ? end - now : 0;
}

static __wasi_subscription_t timeout(uint64_t nanoseconds) {
  return (__wasi_subscription_t){.u = {.tag = __WASI_EVENTTYPE_CLOCK, .u.clock = {.id = __WASI_CLOCKID_MONOTONIC, .timeout = nanoseconds}}};
}

void __shardy_idle(uint64_t nanoseconds) {
  __wasi_subscription_t subscription = timeout(nanoseconds);
  if (__real___wasi_poll_oneoff(&subscription, &(__wasi_event_t){0}, 1, &(size_t){0})) abort();
}

// Descriptors are always ready, so only a call with a single subscription waits.
__wasi_errno_t __wrap___wasi_poll_oneoff(const __wasi_subscription_t *in, __wasi_event_t *out, size_t n, size_t *done) {
  __wasi_subscription_t expired = timeout(0);
  if (__shardy_on_yield) {
    uint64_t wait = n == 1 ? duration(in) : 0;
    if (!__shardy_on_yield(wait)) return __WASI_ERRNO_INTR;
    if (wait) {
      expired.userdata = in->userdata;
      in = &expired;
    }
  }
  return __real___wasi_poll_oneoff(in, out, n, done);
}

static struct timespec timespec(uint64_t t) { return (struct timespec){t / NANOSECONDS, t % NANOSECONDS}; }

// wasi-libc's function does not report an interruption.
WEAK int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *rest) {
  if (time->tv_sec < 0 || time->tv_nsec < 0 || time->tv_nsec >= NANOSECONDS) return EINVAL;
  bool is_endless = (uint64_t)time->tv_sec >= UINT64_MAX / NANOSECONDS;
  uint64_t wanted = is_endless ? UINT64_MAX : time->tv_sec * (uint64_t)NANOSECONDS + time->tv_nsec;
  __wasi_subscription_t subscription = timeout(wanted);
  if (flags & TIMER_ABSTIME) {
    subscription.u.u.clock.id = clock->id;
    subscription.u.u.clock.flags = __WASI_SUBCLOCKFLAGS_SUBSCRIPTION_CLOCK_ABSTIME;
  }
  uint64_t begin = __shardy_now();
  int error = __wrap___wasi_poll_oneoff(&subscription, &(__wasi_event_t){0}, 1, &(size_t){0});
  if (error == EINTR && rest && !(flags & TIMER_ABSTIME)) {
    uint64_t slept = __shardy_now() - begin;
    *rest = timespec(slept < wanted ? wanted - slept : 0);
  }
  return error;
}

// thrd_sleep calls it by this name.
typeof(clock_nanosleep) __clock_nanosleep __attribute__((alias("clock_nanosleep")));

WEAK int nanosleep(const struct timespec *time, struct timespec *rest) {
  int error = clock_nanosleep(CLOCK_MONOTONIC, 0, time, rest);
  return error ? fail_with(error) : 0;
}

WEAK unsigned sleep(unsigned seconds) {
  struct timespec time = {seconds};
  return nanosleep(&time, &time) ? time.tv_sec : 0;
}

WEAK int usleep(useconds_t microseconds) {
  struct timespec time = timespec(microseconds * 1000ULL);
  return nanosleep(&time, NULL);
}

WEAK int sched_yield(void) {
  if (__shardy_on_yield) __shardy_on_yield(0);
  return 0;
}
