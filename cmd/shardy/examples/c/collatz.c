// Reads a limit from standard input, and prints each number below it whose Collatz sequence is longer than all before.
// The demo runs this WASI program in segments. It calls WASI directly, so that Shardy's binary contains no libc.
#include <stddef.h>
#include <stdint.h>

#define WASI(name) __attribute__((import_module("wasi_snapshot_preview1"), import_name(#name))) int name

struct buffer {
  char *data;
  size_t size;
};

WASI(fd_read)(int fd, const struct buffer *buffers, size_t count, size_t *done);
WASI(fd_write)(int fd, const struct buffer *buffers, size_t count, size_t *done);

static uint32_t read_number(void) {
  char text[9];
  size_t size;
  if (fd_read(0, &(struct buffer){text, sizeof text}, 1, &size)) __builtin_trap();
  uint32_t n = 0;
  for (size_t i = 0; i < size && text[i] >= '0' && text[i] <= '9'; i++) n = 10 * n + (text[i] - '0');
  return n;
}

static void print_number(uint32_t n, char separator) {
  char text[11], *end = text + sizeof text, *at = end;
  *--at = separator;
  do *--at = '0' + n % 10;
  while (n /= 10);
  size_t size;
  if (fd_write(1, &(struct buffer){at, end - at}, 1, &size)) __builtin_trap();
}

__attribute__((export_name("_start"))) void start(void) {
  uint32_t limit = read_number(), longest = 0;
  for (uint32_t first = 1; first < limit; first++) {
    uint32_t steps = 0;
    for (uint64_t n = first; n != 1; steps++) n = n % 2 ? 3 * n + 1 : n / 2;
    if (steps <= longest) continue;
    longest = steps;
    print_number(first, ' ');
    print_number(steps, '\n');
  }
}
