// This file describes the process, the user and the machine, which are the same on every worker.
#include "internal.h"
#include <grp.h>
#include <pwd.h>

enum { USER = 1000, MAX_PID = 1 << 22 };
static char name[] = "shardy";
static struct passwd user = {name, "", USER, USER, name, "/", ""};
static struct group group = {name, "", USER, (char *[]){NULL}};

// Programs seed their random numbers with the process ID, so it depends on the chunk.
WEAK pid_t getpid(void) {
  static uint32_t pid;
  if (!pid && !getentropy(&pid, sizeof pid)) pid = 2 + pid % (MAX_PID - 2);
  return pid;
}

WEAK pid_t getppid(void) { return 1; }
WEAK uid_t getuid(void) { return USER; }
WEAK uid_t geteuid(void) { return USER; }
WEAK gid_t getgid(void) { return USER; }
WEAK gid_t getegid(void) { return USER; }
WEAK char *getlogin(void) { return name; }
WEAK struct passwd *getpwuid(uid_t id) { return id == USER ? &user : NULL; }
WEAK struct passwd *getpwnam(const char *wanted) { return strcmp(wanted, name) ? NULL : &user; }
WEAK struct group *getgrgid(gid_t id) { return id == USER ? &group : NULL; }
WEAK struct group *getgrnam(const char *wanted) { return strcmp(wanted, name) ? NULL : &group; }
WEAK int gethostname(char *to, size_t size) { return strlcpy(to, name, size) < size ? 0 : fail_with(ENAMETOOLONG); }
