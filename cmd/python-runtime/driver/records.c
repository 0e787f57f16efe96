// This file reads the records on standard input. A record is a kind byte, a name and data; the name and the data each follow
// their length, which is a 32-bit little-endian number. Files are unpacked here because every task pays for all of them.
#include "driver.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MAX_NAME = 900, MAX_DIRECTORY = 100 }; // bytes; a path in a job has at most 1,024

struct record {
  char kind;
  char name[MAX_NAME + 1];
  uint32_t name_size;
  long long data, size; // the offset and the length of the data
};

static long long input_size(void) { return lseek(STDIN_FILENO, 0, SEEK_END); }

static bool read_at(long long offset, void *to, size_t size) { return pread(STDIN_FILENO, to, size, offset) == (ssize_t)size; }

static bool refuse(long long offset, const char *reason) {
  PyErr_Format(MalformedInput, "the record at byte %lld %s", offset, reason);
  return false;
}

static bool is_utf8(const char *text, size_t size) {
  PyObject *decoded = PyUnicode_DecodeUTF8(text, size, NULL);
  if (!decoded) {
    PyErr_Clear();
    return false;
  }
  Py_DECREF(decoded);
  return true;
}

// is_relative reports whether a name stays below its directory: no part is empty, "." or "..".
static bool is_relative(const char *name) {
  for (;; name++) {
    size_t size = strcspn(name, "/");
    if (size <= 2 && strspn(name, ".") == size) return false;
    name += size;
    if (!*name) return true;
  }
}

// parse_record reads and validates the record at an offset. If it returns false, an exception is set.
static bool parse_record(long long offset, long long end, struct record *r) {
  uint32_t size;
  if (!read_at(offset, &r->kind, 1)) return refuse(offset, "is truncated");
  if (r->kind != 'F' && r->kind != 'J') return refuse(offset, "has a kind other than F and J");
  if (!read_at(offset + 1, &r->name_size, 4)) return refuse(offset, "is truncated");
  if (r->name_size > MAX_NAME) return refuse(offset, "has a name of more than 900 bytes");
  if (!read_at(offset + 5, r->name, r->name_size) || !read_at(offset + 5 + r->name_size, &size, 4)) return refuse(offset, "is truncated");
  r->name[r->name_size] = 0;
  r->data = offset + 9 + r->name_size;
  r->size = size;
  if (r->data + r->size > end) return refuse(offset, "is truncated");
  if (r->kind == 'J') return !r->name_size || refuse(offset, "is a job record with a name");
  if (strlen(r->name) != r->name_size || !is_utf8(r->name, r->name_size)) return refuse(offset, "has a name that is not UTF-8 text");
  if (is_relative(r->name)) return true;
  PyErr_Format(MalformedInput, "the record at byte %lld has the name '%s', which is absolute or has a part that is empty, '.' or '..'", offset, r->name);
  return false;
}

PyObject *read_record(PyObject *module, PyObject *argument) {
  long long offset = PyLong_AsLongLong(argument), end = input_size();
  if (PyErr_Occurred()) return NULL;
  if (offset == end) Py_RETURN_NONE;
  struct record r;
  if (!parse_record(offset, end, &r)) return NULL;
  return Py_BuildValue("CsLL", r.kind, r.name, r.data, r.size);
}

// create_file opens an empty file, and creates its directories if they are missing.
static int create_file(char *path) {
  int flags = O_WRONLY | O_CREAT | O_TRUNC, fd = open(path, flags, 0666);
  if (fd >= 0 || errno != ENOENT) return fd;
  for (char *slash = path; (slash = strchr(slash + 1, '/'));) {
    *slash = 0;
    bool failed = mkdir(path, 0777) && errno != EEXIST;
    *slash = '/';
    if (failed) return -1;
  }
  return open(path, flags, 0666);
}

bool copy_input(int fd, long long offset, long long size) {
  char buffer[1 << 16];
  if (ftruncate(fd, size)) return false; // The file would otherwise be moved as it grows.
  while (size > 0) {
    ssize_t n = Py_MIN(size, (long long)sizeof buffer);
    if (!read_at(offset, buffer, n) || write(fd, buffer, n) != n) return false;
    offset += n;
    size -= n;
  }
  return true;
}

PyObject *unpack_files(PyObject *module, PyObject *argument) {
  Py_ssize_t prefix;
  const char *directory = PyUnicode_AsUTF8AndSize(argument, &prefix);
  if (!directory) return NULL;
  if (prefix >= MAX_DIRECTORY) return PyErr_Format(PyExc_ValueError, "the name of the directory %R is too long", argument);
  if (mkdir(directory, 0777)) return PyErr_SetFromErrnoWithFilename(PyExc_OSError, directory);

  char path[MAX_DIRECTORY + MAX_NAME + 1];
  memcpy(path, directory, prefix);
  path[prefix++] = '/';
  long long offset = 0, end = input_size();
  for (struct record r; offset < end; offset = r.data + r.size) {
    if (!parse_record(offset, end, &r)) return NULL;
    if (r.kind != 'F') break;
    strcpy(path + prefix, r.name);
    int fd = create_file(path);
    if (fd < 0) return PyErr_Format(MalformedInput, "the file '%s' cannot be created: %s", r.name, strerror(errno));
    if (!copy_input(fd, r.data, r.size) || close(fd)) return PyErr_SetFromErrnoWithFilename(PyExc_OSError, path);
  }
  return PyLong_FromLongLong(offset);
}
