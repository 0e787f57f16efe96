// This file has temporary files, and the file operations that are trivial for a single process without permissions.
#include "internal.h"
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>

// choose_name replaces the XXXXXX before a suffix, so that the path names no file.
static int choose_name(char *path, size_t suffix) {
  enum { LETTERS = 6 };
  size_t length = strlen(path);
  if (length < LETTERS + suffix) return fail_with(EINVAL);
  char *letters = path + length - suffix - LETTERS;
  if (memcmp(letters, "XXXXXX", LETTERS)) return fail_with(EINVAL);
  do {
    if (getentropy(letters, LETTERS)) return -1;
    for (int i = 0; i < LETTERS; i++) letters[i] = 'a' + (uint8_t)letters[i] % 26;
  } while (!access(path, F_OK));
  return 0;
}

WEAK int mkostemps(char *path, int suffix, int flags) {
  return choose_name(path, suffix) ? -1 : open(path, flags | O_RDWR | O_CREAT | O_EXCL, 0600);
}

WEAK int mkostemp(char *path, int flags) { return mkostemps(path, 0, flags); }
WEAK int mkstemps(char *path, int suffix) { return mkostemps(path, suffix, 0); }
WEAK int mkstemp(char *path) { return mkostemps(path, 0, 0); }
WEAK char *mkdtemp(char *path) { return choose_name(path, 0) || mkdir(path, 0700) ? NULL : path; }

WEAK char *mktemp(char *path) {
  if (choose_name(path, 0)) *path = 0;
  return path;
}

WEAK char *tmpnam(char *path) {
  static char shared[L_tmpnam];
  return mktemp(strcpy(path ? path : shared, "/tmp/fileXXXXXX"));
}

WEAK char *tempnam(const char *directory, const char *prefix) {
  char *path;
  return asprintf(&path, "%s/%.5sXXXXXX", directory ?: P_tmpdir, prefix ?: "file") < 0 ? NULL : mktemp(path);
}

WEAK FILE *tmpfile(void) {
  char path[] = "/tmp/fileXXXXXX";
  int fd = mkstemp(path);
  if (fd < 0) return NULL;
  unlink(path);
  return fdopen(fd, "w+");
}

WEAK mode_t umask(mode_t mask) {
  static mode_t current = 022;
  mode_t previous = current;
  current = mask & 0777;
  return previous;
}

static int check_open(int fd) { return fstat(fd, &(struct stat){0}); }

WEAK int flock(int fd, int operation) { return check_open(fd); }
WEAK int lockf(int fd, int operation, off_t size) { return check_open(fd); }
WEAK int fchown(int fd, uid_t user, gid_t group) { return check_open(fd); }
WEAK int chown(const char *path, uid_t user, gid_t group) { return access(path, F_OK); }
WEAK char *get_current_dir_name(void) { return getcwd(NULL, 0); }
