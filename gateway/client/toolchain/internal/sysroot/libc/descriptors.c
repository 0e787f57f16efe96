// WASI cannot duplicate a descriptor. A duplicate is therefore a descriptor of /dev/null, which reserves the number,
// and the calls that use it are directed to the original. The linker directs the C library to the __wrap_ functions.
#include "internal.h"
#include <fcntl.h>
#include <wasi/api.h>

static struct { bool duplicate; uint8_t original; } table[OPEN_FILES];

static bool in_table(int fd) { return fd >= 0 && fd < OPEN_FILES; }
static int original(int fd) { return in_table(fd) && table[fd].duplicate ? table[fd].original : fd; }

#define REDIRECT(name, parameters, ...)         \
  typeof(__wasi_##name) __real___wasi_##name; \
  __wasi_errno_t __wrap___wasi_##name parameters { return __real___wasi_##name(original(fd), __VA_ARGS__); }

REDIRECT(fd_read, (int fd, void *parts, size_t n, size_t *done), parts, n, done)
REDIRECT(fd_write, (int fd, void *parts, size_t n, size_t *done), parts, n, done)
REDIRECT(fd_pread, (int fd, void *parts, size_t n, uint64_t at, size_t *done), parts, n, at, done)
REDIRECT(fd_pwrite, (int fd, void *parts, size_t n, uint64_t at, size_t *done), parts, n, at, done)
REDIRECT(fd_seek, (int fd, int64_t offset, uint8_t whence, uint64_t *at), offset, whence, at)
REDIRECT(fd_tell, (int fd, uint64_t *at), at)
REDIRECT(fd_fdstat_get, (int fd, void *status), status)
REDIRECT(fd_fdstat_set_flags, (int fd, uint16_t flags), flags)
REDIRECT(fd_filestat_get, (int fd, void *status), status)
REDIRECT(fd_filestat_set_size, (int fd, uint64_t size), size)

typeof(__wasi_fd_close) __real___wasi_fd_close;
typeof(__wasi_fd_renumber) __real___wasi_fd_renumber;

// If the descriptor has duplicates, the first of them becomes the original.
__wasi_errno_t __wrap___wasi_fd_close(int fd) {
  int heir = -1;
  for (int i = 0; i < OPEN_FILES; i++) {
    if (i == fd) table[i].duplicate = false;
    if (!table[i].duplicate || table[i].original != fd) continue;
    if (heir < 0) heir = i;
    table[i].duplicate = i != heir;
    table[i].original = heir;
  }
  return heir < 0 ? __real___wasi_fd_close(fd) : __real___wasi_fd_renumber(fd, heir);
}

// reserve opens /dev/null as a descriptor that is closed. open returns the lowest number that is free.
static int reserve(int wanted) {
  int fd = open("/dev/null", O_RDWR);
  if (fd < 0 || fd == wanted) return fd;
  int result = fd < wanted ? reserve(wanted) : fail_with(EBADF);
  close(fd);
  return result;
}

// freopen replaces a descriptor with one that it has just opened.
__wasi_errno_t __wrap___wasi_fd_renumber(int from, int to) {
  if (from == to) return 0;
  close(to);
  return reserve(to) < 0 ? errno : __real___wasi_fd_renumber(from, to);
}

static bool is_open(int fd) { return in_table(fd) && fcntl(fd, F_GETFL) >= 0; }

static int direct(int duplicate, int fd) {
  if (!in_table(duplicate)) return fail_with(EMFILE);
  table[duplicate].original = original(fd);
  table[duplicate].duplicate = true;
  return duplicate;
}

int __shardy_dup(int fd) { return is_open(fd) ? direct(open("/dev/null", O_RDWR), fd) : fail_with(EBADF); }

int __shardy_dup2(int fd, int to) {
  if (!is_open(fd) || !in_table(to)) return fail_with(EBADF);
  if (fd == to) return to;
  close(to);
  return direct(reserve(to), fd);
}
