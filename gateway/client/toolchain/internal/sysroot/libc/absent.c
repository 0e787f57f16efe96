// A job has no other processes, network or terminal. Many programs contain such calls without needing them, so these
// functions exist, and fail when they are called.
#include "internal.h"
#include <execinfo.h>
#include <fenv.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <spawn.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <termios.h>

static const char no_processes[] = "a job cannot start other processes", no_network[] = "a job has no network";

static int absent(const char *function, const char *reason) {
  __shardy_note(function, reason);
  return fail_with(ENOSYS);
}

// Few programs check the result of system, and the others would continue without the command's effect.
WEAK int system(const char *command) {
  if (command) __shardy_fail(command, no_processes);
  return 0;
}

WEAK FILE *popen(const char *command, const char *mode) {
  absent(command, no_processes);
  return NULL;
}

static bool has_tried_fork;

WEAK pid_t fork(void) {
  has_tried_fork = true;
  return absent(__func__, no_processes);
}

// A program that waits for a child has probably not checked the result of fork, and would continue without the child's work.
static pid_t await_child(int options) {
  if (has_tried_fork && !(options & WNOHANG)) __shardy_fail("wait", no_processes);
  return fail_with(ECHILD);
}

WEAK pid_t vfork(void) { return fork(); }
WEAK pid_t wait(int *status) { return await_child(0); }
WEAK pid_t waitpid(pid_t pid, int *status, int options) { return await_child(options); }
WEAK pid_t wait4(pid_t pid, int *status, int options, struct rusage *usage) { return await_child(options); }
WEAK int execl(const char *file, const char *argument, ...) { return absent(file, no_processes); }
WEAK int execlp(const char *file, const char *argument, ...) { return absent(file, no_processes); }
WEAK int execv(const char *file, char *const *arguments) { return absent(file, no_processes); }
WEAK int execvp(const char *file, char *const *arguments) { return absent(file, no_processes); }
WEAK int execve(const char *file, char *const *arguments, char *const *env) { return absent(file, no_processes); }

WEAK int posix_spawn(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
                     char *const *arguments, char *const *env) {
  __shardy_note(file, no_processes);
  return ENOSYS;
}
WEAK int posix_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
                      char *const *arguments, char *const *env) {
  return posix_spawn(pid, file, actions, attributes, arguments, env);
}
WEAK int posix_spawn_file_actions_init(posix_spawn_file_actions_t *actions) { return 0; }
WEAK int posix_spawn_file_actions_destroy(posix_spawn_file_actions_t *actions) { return 0; }
WEAK int posix_spawn_file_actions_addclose(posix_spawn_file_actions_t *actions, int fd) { return 0; }
WEAK int posix_spawn_file_actions_adddup2(posix_spawn_file_actions_t *actions, int from, int to) { return 0; }
WEAK int posix_spawn_file_actions_addopen(posix_spawn_file_actions_t *actions, int fd, const char *path, int flags, mode_t mode) {
  return 0;
}
WEAK int posix_spawnattr_init(posix_spawnattr_t *attributes) { return 0; }
WEAK int posix_spawnattr_destroy(posix_spawnattr_t *attributes) { return 0; }
WEAK int posix_spawnattr_setflags(posix_spawnattr_t *attributes, short flags) { return 0; }

WEAK int pipe(int ends[2]) { return absent(__func__, "a job has no pipes"); }
WEAK int mkfifo(const char *path, mode_t mode) { return absent(__func__, "a job has no pipes"); }
WEAK int pclose(FILE *file) { return fail_with(ECHILD); }
WEAK int nice(int increment) { return fail_with(EPERM); }
WEAK int shm_open(const char *name, int flags, mode_t mode) { return fail_with(ENOSYS); }
WEAK int shm_unlink(const char *name) { return fail_with(ENOENT); }

WEAK int socket(int domain, int type, int protocol) { return absent(__func__, no_network); }
WEAK int connect(int fd, const struct sockaddr *address, socklen_t size) { return fail_with(ENOTSOCK); }
WEAK int bind(int fd, const struct sockaddr *address, socklen_t size) { return fail_with(ENOTSOCK); }
WEAK int listen(int fd, int backlog) { return fail_with(ENOTSOCK); }
WEAK int setsockopt(int fd, int level, int name, const void *value, socklen_t size) { return fail_with(ENOTSOCK); }
WEAK int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
  return EAI_FAIL;
}
WEAK int getnameinfo(const struct sockaddr *address, socklen_t size, char *host, socklen_t host_size, char *port,
                     socklen_t port_size, int flags) {
  return EAI_FAIL;
}
WEAK int getifaddrs(struct ifaddrs **found) { return fail_with(ENOSYS); }
WEAK void freeifaddrs(struct ifaddrs *found) {}
WEAK void freeaddrinfo(struct addrinfo *found) {}
WEAK const char *gai_strerror(int error) { return no_network; }
WEAK struct hostent *gethostbyname(const char *host) { return NULL; }

WEAK int tcgetattr(int fd, struct termios *settings) { return fail_with(ENOTTY); }
WEAK int tcsetattr(int fd, int when, const struct termios *settings) { return fail_with(ENOTTY); }
WEAK char *ttyname(int fd) { return NULL; }

// A program can neither read its call stack nor trap floating-point exceptions.
WEAK int backtrace(void **frames, int size) { return 0; }
WEAK char **backtrace_symbols(void *const *frames, int size) { return NULL; }
WEAK void backtrace_symbols_fd(void *const *frames, int size, int fd) {}
WEAK int feenableexcept(int exceptions) { return absent(__func__, "floating-point exceptions do not trap"); }
WEAK int fedisableexcept(int exceptions) { return 0; }
WEAK int fegetexcept(void) { return 0; }
