// Test programs for the linker. Their binaries are small enough to be checked in; see build.sh.
#include <fcntl.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

static int loud(int c) { return c >= 'a' && c <= 'z' ? c - 32 : c; }
static int quiet(int c) { return c >= 'A' && c <= 'Z' ? c + 32 : c; }

#ifdef LISTEN
__attribute__((noinline)) int serve(int door) { return accept(door, 0, 0); }
#elif defined REMOVE
__attribute__((noinline)) int serve(int door) { return unlink("old.txt"); }
#else
__attribute__((noinline)) int serve(int door) { if (door > 2) exit(door); return 0; }
#endif

int main(int argc, char **argv) {
  static char buf[4096];
  int (*volatile change)(int) = argc > 1 ? quiet : loud;
#ifdef ECHO
  int title = open("/data/title", O_RDONLY);
  if (title >= 0) write(1, buf, read(title, buf, sizeof buf));
#endif
  for (ssize_t n; (n = read(0, buf, sizeof buf)) > 0; write(1, buf, n))
    for (ssize_t i = 0; i < n; i++) buf[i] = change(buf[i]);
  return serve(argc);
}
