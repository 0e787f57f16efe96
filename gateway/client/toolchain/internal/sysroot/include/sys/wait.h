#pragma once
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/types.h>
__BEGIN_DECLS
pid_t wait(int *);
pid_t waitpid(pid_t, int *, int);
pid_t wait4(pid_t, int *, int, struct rusage *);
__END_DECLS
