// A job's files have no permissions, and wasi-libc refuses to set them. Programs take that for an error in writing their results, so the
// linker directs those calls here, where they succeed if the file exists.
#include "internal.h"
#include <sys/stat.h>

int __wrap_chmod(const char *path, mode_t mode) { return access(path, F_OK); }
int __wrap_fchmod(int fd, mode_t mode) { return fstat(fd, &(struct stat){0}); }
int __wrap_fchmodat(int directory, const char *path, mode_t mode, int flags) { return faccessat(directory, path, F_OK, 0); }
