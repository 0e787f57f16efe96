// The job's standard input begins with records, which a script must not see even if it seeks or opens /dev/stdin. This file
// copies the chunk to a file of its own, and substitutes that file.
#include "driver.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>
#include <wasi/libc.h>

static const char chunk_path[] = "/tmp/.stdin";

PyObject *replace_stdin(PyObject *module, PyObject *argument) {
  long long offset = PyLong_AsLongLong(argument);
  if (PyErr_Occurred()) return NULL;
  int fd = open(chunk_path, O_WRONLY | O_CREAT, 0666);
  bool copied = fd >= 0 && copy_input(fd, offset, lseek(STDIN_FILENO, 0, SEEK_END) - offset) && !close(fd);
  if (!copied || (fd = open(chunk_path, O_RDONLY)) < 0 || __wasilibc_fd_renumber(fd, STDIN_FILENO))
    return PyErr_SetFromErrnoWithFilename(PyExc_OSError, chunk_path);
  Py_RETURN_NONE;
}

static const char *substitute(const char *path) { return strcmp(path, "/dev/stdin") ? path : chunk_path; }

// The linker's --wrap sends the calls of open and stat here. WASI has no file modes, so open's third argument is not needed.
int __real_open(const char *path, int flags, ...);
int __wrap_open(const char *path, int flags, ...) { return __real_open(substitute(path), flags); }

int __real_stat(const char *path, struct stat *result);
int __wrap_stat(const char *path, struct stat *result) { return __real_stat(substitute(path), result); }
