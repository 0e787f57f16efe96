// NumPy reads and writes Python's files through a C stream, which it closes afterwards. Elsewhere that stream has a
// duplicate of the file's descriptor, but WASI cannot duplicate one.
#define _GNU_SOURCE
#include <stdint.h>
#include <stdio.h>
#include <unistd.h>

static ssize_t read_descriptor(void *fd, char *data, size_t size) { return read((intptr_t)fd, data, size); }

// The C library does not retry a partial write to such a stream, and would lose the rest without an error.
static ssize_t write_descriptor(void *fd, const char *data, size_t size) {
  for (size_t done = 0; done < size;) {
    ssize_t count = write((intptr_t)fd, data + done, size - done);
    if (count <= 0) return -1;
    done += count;
  }
  return size;
}

static int seek_descriptor(void *fd, off_t *offset, int whence) {
  *offset = lseek((intptr_t)fd, *offset, whence);
  return *offset < 0 ? -1 : 0;
}

// borrow_descriptor is like fdopen, but closing the stream leaves the descriptor open.
FILE *borrow_descriptor(int fd, const char *mode) {
  cookie_io_functions_t functions = {.read = read_descriptor, .write = write_descriptor, .seek = seek_descriptor};
  return fopencookie((void *)(intptr_t)fd, mode, functions);
}
