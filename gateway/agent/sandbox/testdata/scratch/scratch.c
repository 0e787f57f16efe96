// This program runs the commands on its standard input, one per line, most of which use the file system.
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#define CHECK(ok) if (!(ok)) { perror(#ok); exit(9); }

static char block[1 << 16], other[1 << 16], path[2000];

// pattern fills block with the bytes that a file has at an offset, both multiples of 4.
static void pattern(unsigned file, unsigned at, unsigned n) {
  for (unsigned i = 0; i < n; i += 4) *(unsigned *)(block + i) = (at + i) * 2654435761u + file;
}

static int open_numbered(unsigned file, int flags) {
  sprintf(path, "/tmp/%u", file);
  return open(path, flags, 0600);
}

static void verify(unsigned file, unsigned size) {
  int fd = open_numbered(file, O_RDONLY | O_CREAT);
  unsigned at = 0;
  for (int n; (n = read(fd, other, sizeof other)) > 0; at += n) {
    pattern(file, at, n);
    CHECK(!memcmp(block, other, n));
  }
  CHECK(at == size && !close(fd));
}

static void append(unsigned file, unsigned at, unsigned n) {
  int fd = open_numbered(file, O_WRONLY | O_CREAT | O_APPEND);
  pattern(file, at, n);
  CHECK(write(fd, block, n) == n && !close(fd));
}

// churn lets files grow, shrink and disappear at random, while their total size stays near a limit.
static void churn(unsigned files, unsigned limit) {
  unsigned *size = calloc(files, 4), total = 0;
  for (unsigned written = 0; written < 6 * limit;) {
    unsigned file = rand() % (1 + rand() % files), n = 4 * (rand() % (limit / files / 16 + 1) % (sizeof block / 4));
    if (total + n <= limit) {
      append(file, size[file], n);
      size[file] += n, total += n, written += n;
      continue;
    }
    verify(file, size[file]);
    unsigned kept = rand() % 2 * (size[file] / 8 * 4);
    int fd = open_numbered(file, O_WRONLY);
    CHECK(!(kept ? ftruncate(fd, kept) : unlink(path)) && !close(fd));
    total -= size[file] - kept, size[file] = kept;
  }
  for (unsigned file = 0; file < files; file++) verify(file, size[file]);
}

// clean removes the files of /tmp while it lists them, and returns their number.
static unsigned clean(void) {
  unsigned n = 0;
  DIR *d = opendir("/tmp");
  for (struct dirent *e; (e = readdir(d)); n++) CHECK(!unlinkat(dirfd(d), e->d_name, 0));
  closedir(d);
  return n;
}

// claim takes fresh memory, which must be zero, and overwrites it.
static int claim(unsigned mebibytes) {
  char *p = sbrk(mebibytes << 20);
  if (p == (char *)-1) return 0;
  for (unsigned i = 0; i < mebibytes << 20; i += 8) CHECK(!*(long long *)(p + i));
  memset(p, 0xff, mebibytes << 20);
  return 1;
}

int main(void) {
  static char line[2100], text[100];
  for (unsigned a, b; fgets(line, sizeof line, stdin); fflush(stdout)) {
    if (sscanf(line, "print %u", &a)) {
      for (unsigned at = 0; at < a; at += sizeof block) {
        pattern(0, at, sizeof block);
        write(1, block, sizeof block);
      }
    } else if (sscanf(line, "write %s %s", path, text) == 2) {
      FILE *f = fopen(path, "w");
      CHECK(f && fputs(text, f) >= 0 && !fclose(f));
    } else if (sscanf(line, "append %s %s", path, text) == 2) {
      FILE *f = fopen(path, "a");
      CHECK(f && fputs(text, f) >= 0 && !fclose(f));
    } else if (sscanf(line, "touch %s", path)) {
      CHECK(!close(open(path, O_RDWR)));
    } else if (sscanf(line, "remove %s", path)) {
      CHECK(!remove(path));
    } else if (!strcmp(line, "spin\n")) {
      for (;;) write(1, "again\n", 6);
    } else if (sscanf(line, "size %s %u", path, &a) == 2) {
      CHECK(!ftruncate(open(path, O_WRONLY | O_CREAT, 0600), a));
    } else if (sscanf(line, "mkdir %s", path)) {
      CHECK(!mkdir(path, 0700));
    } else if (sscanf(line, "rename %s %s", path, text) == 2) {
      CHECK(!rename(path, text));
    } else if (sscanf(line, "cat %s", path)) {
      write(1, block, read(open(path, O_RDONLY), block, sizeof block));
    } else if (sscanf(line, "env %s", text)) {
      puts(getenv(text) ?: "unset");
    } else if (sscanf(line, "churn %u %u", &a, &b) == 2) {
      churn(a, b);
    } else if (sscanf(line, "fill %u %u", &a, &b) == 2) { // a files grow in turn to b bytes each
      for (unsigned at = 0; at < b; at += 256)
        for (unsigned file = 0; file < a; file++) append(file, at, 256);
      for (unsigned file = 0; file < a; file++) verify(file, b);
    } else if (sscanf(line, "claim %u", &a)) {
      CHECK(claim(a));
    } else if (!strcmp(line, "hoard\n")) {
      for (a = 0; sbrk(1 << 16) != (void *)-1;) a++;
      fprintf(stderr, "%lu pages", __builtin_wasm_memory_size(0));
    } else if (!strcmp(line, "clean\n")) {
      printf("%u\n", clean());
    } else if (!strcmp(line, "accept\n")) {
      accept(0, 0, 0);
    } else if (sscanf(line, "exit %u", &a)) {
      exit(a);
    } else {
      abort();
    }
  }
}
