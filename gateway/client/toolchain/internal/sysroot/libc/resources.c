// This file reports a job's CPU time and limits, in the units of Linux. A job has its one CPU to itself.
#include "internal.h"
#include <sched.h>
#include <sys/resource.h>
#include <sys/times.h>

enum { MICROSECONDS = 1000000, TICKS = 100, PAGE_KIB = 64 };

static uint64_t microseconds(void) {
  struct timespec now;
  clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
  return now.tv_sec * MICROSECONDS + now.tv_nsec / 1000;
}

WEAK clock_t clock(void) { return microseconds(); }

WEAK clock_t times(struct tms *usage) {
  clock_t ticks = microseconds() / (MICROSECONDS / TICKS);
  if (usage) *usage = (struct tms){.tms_utime = ticks};
  return ticks;
}

WEAK int getrusage(int who, struct rusage *usage) {
  *usage = (struct rusage){0};
  if (who == RUSAGE_CHILDREN) return 0;
  uint64_t used = microseconds();
  usage->ru_utime = (struct timeval){used / MICROSECONDS, used % MICROSECONDS};
  usage->ru_maxrss = __builtin_wasm_memory_size(0) * PAGE_KIB;
  return 0;
}

WEAK int getrlimit(int resource, struct rlimit *limit) {
  extern char __stack_low, __stack_high;
  limit->rlim_max = RLIM_INFINITY;
  if (resource == RLIMIT_STACK) limit->rlim_max = (uintptr_t)&__stack_high - (uintptr_t)&__stack_low;
  if (resource == RLIMIT_NOFILE) limit->rlim_max = OPEN_FILES;
  if (resource == RLIMIT_CORE) limit->rlim_max = 0;
  limit->rlim_cur = limit->rlim_max;
  return 0;
}

// The limits cannot change.
WEAK int setrlimit(int resource, const struct rlimit *limit) {
  struct rlimit fixed;
  getrlimit(resource, &fixed);
  return limit->rlim_cur == fixed.rlim_cur ? 0 : fail_with(EPERM);
}

WEAK int getdtablesize(void) { return OPEN_FILES; }
WEAK int getpriority(int which, id_t who) { return 0; }
WEAK int setpriority(int which, id_t who, int priority) { return 0; }
WEAK int sched_getcpu(void) { return 0; }
WEAK int sched_setaffinity(pid_t pid, size_t size, const cpu_set_t *set) { return 0; }

WEAK int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *set) {
  CPU_ZERO_S(size, set);
  CPU_SET_S(0, size, set);
  return 0;
}

WEAK int __sched_cpucount(size_t size, const cpu_set_t *set) {
  int count = 0;
  for (size_t i = 0; i < size; i++) count += __builtin_popcount(((const uint8_t *)set)[i]);
  return count;
}
