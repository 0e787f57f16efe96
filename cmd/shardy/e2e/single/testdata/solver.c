// This program runs its arguments as commands, and prints those that it does not know.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int main(int argc, char **argv) {
  for (int i = 1; i < argc; i++) {
    if (!strcmp(argv[i], "cat")) {
      FILE *file = fopen(argv[++i], "r");
      if (!file) return 3;
      for (int c; (c = getc(file)) != EOF;) putchar(c);
    } else if (!strcmp(argv[i], "env")) {
      fputs(getenv(argv[++i]), stdout);
    } else if (!strcmp(argv[i], "warn")) {
      fputs(argv[++i], stderr);
    } else if (!strcmp(argv[i], "save")) {
      fputs(argv[++i], fopen("saved", "w"));
    } else if (!strcmp(argv[i], "spin")) {
      for (volatile int n = atoi(argv[++i]); n; n--) {}
    } else if (!strcmp(argv[i], "allocate")) {
      void *volatile block = malloc(atoi(argv[++i]) << 20);
      if (!block) abort();
    } else {
      fputs(argv[i], stdout);
    }
  }
}
