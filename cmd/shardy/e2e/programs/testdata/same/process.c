// A program asks about its process and its machine.
#define _GNU_SOURCE
#include <fcntl.h>
#include <netinet/in.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/sysinfo.h>
#include <sys/un.h>
#include <unistd.h>

int main(void) {
  struct sysinfo machine;
  long memory = sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE);
  int status = sysinfo(&machine);
  printf("%d %d %d\n", status, memory > 1 << 30, labs((long)(machine.totalram * machine.mem_unit) - memory) < 1 << 20);
  printf("%d %d\n", get_avphys_pages() > 0, sysconf(_SC_OPEN_MAX) == getdtablesize());

  int policy;
  struct sched_param parameters;
  pthread_getschedparam(pthread_self(), &policy, &parameters);
  printf("%d %d\n", parameters.sched_priority, sched_get_priority_max(policy));
  printf("%d %d %d\n", getpgrp() == getpgid(0), getloadavg((double[5]){0}, 5), !secure_getenv("ABSENT"));
  printf("%d %d %d\n", fchmod(fileno(tmpfile()), 0644), chmod("absent", 0644), fchmodat(AT_FDCWD, ".", 0700, 0));
  printf("%zu %zu %zu\n", sizeof(sig_atomic_t), sizeof (struct sockaddr_in){0}.sin_zero, sizeof (struct sockaddr_un){0}.sun_path);
  printf("%zu\n", sizeof(struct sockaddr_storage));
  fflush(stdout);
  dprintf(dup3(1, 9, O_CLOEXEC), "%d %d\n", eaccess(".", R_OK), lchown("absent", -1, -1));
}
