// This file has the further calls that concern the process and its scheduling, for one process with one CPU and one user. They
// are apart from the commoner ones, because a program that links those may have a variable named sync.
#include "internal.h"
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysinfo.h>

WEAK pid_t getpgrp(void) { return getpid(); }
WEAK pid_t getpgid(pid_t pid) { return !pid || pid == getpid() ? getpid() : fail_with(ESRCH); }
WEAK pid_t getsid(pid_t pid) { return getpgid(pid); }
WEAK int setpgid(pid_t pid, pid_t group) { return getpgid(pid) < 0 || getpgid(group) < 0 ? -1 : 0; }
WEAK pid_t setsid(void) { return fail_with(EPERM); }
WEAK int killpg(pid_t group, int number) { return kill(group, number); }
WEAK int setuid(uid_t id) { return id == getuid() ? 0 : fail_with(EPERM); }
WEAK int setgid(gid_t id) { return id == getgid() ? 0 : fail_with(EPERM); }
WEAK int getlogin_r(char *to, size_t size) { return strlcpy(to, getlogin(), size) < size ? 0 : ERANGE; }
WEAK char *secure_getenv(const char *name) { return getenv(name); }
WEAK int ttyname_r(int fd, char *to, size_t size) { return ENOTTY; }
WEAK int pipe2(int ends[2], int flags) { return pipe(ends); }
WEAK int dup3(int fd, int to, int flags) { return fd == to ? fail_with(EINVAL) : dup2(fd, to); }
WEAK int eaccess(const char *path, int mode) { return access(path, mode); }
WEAK int euidaccess(const char *path, int mode) { return access(path, mode); }
WEAK int lchown(const char *path, uid_t user, gid_t group) { return lstat(path, &(struct stat){0}); }

// A job's files and memory are never on a disk.
WEAK void sync(void) {}
WEAK int mlockall(int flags) { return 0; }
WEAK int munlockall(void) { return 0; }

WEAK int getloadavg(double *loads, int count) {
  enum { PERIODS = 3 };
  int n = 0;
  while (n < count && n < PERIODS) loads[n++] = 0;
  return n;
}

WEAK int sysinfo(struct sysinfo *info) {
  *info = (struct sysinfo){.totalram = get_phys_pages(), .freeram = get_avphys_pages(), .procs = 1, .mem_unit = 1};
  info->totalram *= getpagesize();
  info->freeram *= getpagesize();
  return 0;
}

// Every thread has the ordinary policy, which has only one priority.
WEAK int sched_get_priority_min(int policy) { return 0; }
WEAK int sched_get_priority_max(int policy) { return 0; }
WEAK int sched_getscheduler(pid_t pid) { return SCHED_OTHER; }
WEAK int sched_setscheduler(pid_t pid, int policy, const struct sched_param *parameters) { return 0; }
WEAK int pthread_getconcurrency(void) { return 0; }

WEAK int pthread_getschedparam(pthread_t t, int *policy, struct sched_param *parameters) {
  *policy = SCHED_OTHER;
  *parameters = (struct sched_param){0};
  return 0;
}
