// A program has 64-bit pointers and sizes, but WASI has 32-bit ones. wasi-libc converts the arguments of each call. These
// calls also have such values in memory, so compile.sh has renamed its functions for them.
#include "internal.h"
#include <limits.h>
#include <wasi/api.h>

typedef __wasi_errno_t result;

// A buffer is an __wasi_iovec_t as WASI defines it.
struct buffer { uint32_t start, size; };

// WASI writes only the lower half of each size_t.
result __narrow_fd_read(int fd, struct buffer *, size_t count, size_t *done);
result __narrow_fd_write(int fd, struct buffer *, size_t count, size_t *done);
result __narrow_fd_pread(int fd, struct buffer *, size_t count, uint64_t at, size_t *done);
result __narrow_fd_pwrite(int fd, struct buffer *, size_t count, uint64_t at, size_t *done);
result __narrow_args_get(uint32_t *list, uint8_t *text);
result __narrow_environ_get(uint32_t *list, uint8_t *text);
result __narrow_fd_prestat_get(int fd, uint32_t words[2]);
typeof(__wasi_args_sizes_get) __narrow_args_sizes_get, __narrow_environ_sizes_get;
typeof(__wasi_fd_readdir) __narrow_fd_readdir;
typeof(__wasi_path_readlink) __narrow_path_readlink;
typeof(__wasi_poll_oneoff) __narrow_poll_oneoff;

// A value that does not fit stays beyond the memory.
static uint32_t saturate(uint64_t value) { return value < UINT32_MAX ? value : UINT32_MAX; }

// TRANSFER is the body of a function with the parameters fd, parts, count and done.
#define TRANSFER(call, ...)                                                            \
  if (count > IOV_MAX) return EINVAL;                                                  \
  struct buffer narrow[count + 1];                                                     \
  for (size_t i = 0; i < count; i++)                                                   \
    narrow[i] = (struct buffer){saturate((uintptr_t)parts[i].buf), saturate(parts[i].buf_len)}; \
  *done = 0;                                                                           \
  return call(fd, narrow, count, __VA_ARGS__)

result __wasi_fd_read(int fd, const __wasi_iovec_t *parts, size_t count, size_t *done) {
  TRANSFER(__narrow_fd_read, done);
}

result __wasi_fd_write(int fd, const __wasi_ciovec_t *parts, size_t count, size_t *done) {
  TRANSFER(__narrow_fd_write, done);
}

result __wasi_fd_pread(int fd, const __wasi_iovec_t *parts, size_t count, uint64_t at, size_t *done) {
  TRANSFER(__narrow_fd_pread, at, done);
}

result __wasi_fd_pwrite(int fd, const __wasi_ciovec_t *parts, size_t count, uint64_t at, size_t *done) {
  TRANSFER(__narrow_fd_pwrite, at, done);
}

result __wasi_args_sizes_get(size_t *count, size_t *size) {
  *count = *size = 0;
  return __narrow_args_sizes_get(count, size);
}

result __wasi_environ_sizes_get(size_t *count, size_t *size) {
  *count = *size = 0;
  return __narrow_environ_sizes_get(count, size);
}

// widen turns a list of 32-bit addresses into pointers. It begins at the end, so that it overwrites none before its use.
static void widen(uint8_t **list, size_t count) {
  for (uint32_t address; count--;) {
    memcpy(&address, (char *)list + count * sizeof address, sizeof address);
    list[count] = (uint8_t *)(uintptr_t)address;
  }
}

result __wasi_args_get(uint8_t **list, uint8_t *text) {
  size_t count, size;
  result error = __wasi_args_sizes_get(&count, &size) ?: __narrow_args_get((uint32_t *)list, text);
  if (!error) widen(list, count);
  return error;
}

result __wasi_environ_get(uint8_t **list, uint8_t *text) {
  size_t count, size;
  result error = __wasi_environ_sizes_get(&count, &size) ?: __narrow_environ_get((uint32_t *)list, text);
  if (!error) widen(list, count);
  return error;
}

result __wasi_fd_prestat_get(int fd, __wasi_prestat_t *status) {
  uint32_t words[2] = {0};
  result error = __narrow_fd_prestat_get(fd, words);
  status->tag = words[0];
  status->u.dir.pr_name_len = words[1];
  return error;
}

result __wasi_fd_readdir(int fd, uint8_t *to, size_t size, uint64_t cookie, size_t *done) {
  *done = 0;
  return __narrow_fd_readdir(fd, to, size, cookie, done);
}

result __wasi_path_readlink(int fd, const char *path, uint8_t *to, size_t size, size_t *done) {
  *done = 0;
  return __narrow_path_readlink(fd, path, to, size, done);
}

result __wasi_poll_oneoff(const __wasi_subscription_t *in, __wasi_event_t *out, size_t count, size_t *done) {
  *done = 0;
  return __narrow_poll_oneoff(in, out, count, done);
}
