// This program repeatedly writes files of 4 MiB in total, and frees their space in the way that its chunk names. It
// then computes for a long time without them. The hash covers a file that stays, and the clock.
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static unsigned char block[4096];
static char way[20];

static int create(int number) {
  char name[20];
  sprintf(name, "/tmp/%d", number);
  return open(name, O_RDWR | O_CREAT | O_TRUNC, 0600);
}

static void discard(int number) {
  char name[20];
  sprintf(name, "/tmp/%d", number);
  if (!strcmp(way, "remove")) unlink(name);
  if (!strcmp(way, "truncate")) truncate(name, 10);
  if (!strcmp(way, "rewrite")) close(create(number));
  if (!strcmp(way, "replace") && !close(create(-2))) rename("/tmp/-2", name);
}

int main(void) {
  int files, kept = create(-1);
  if (scanf("%19s %d", way, &files) != 2) return 1;
  unlink("/tmp/-1"); // It stays readable.
  for (int round = 1; round <= 5; round++) {
    memset(block, round, sizeof block);
    for (int number = 0; number < files; number++) {
      int file = create(number);
      for (int n = 0; n < 1024 / files; n++) write(file, block, sizeof block);
      close(file);
    }
    write(kept, block, 1001);
    for (int number = 0; number < files; number++) discard(number);
    for (volatile int n = 0; n < 2000000; n++) {}
  }
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  unsigned hash = now.tv_nsec;
  for (int at = 0; pread(kept, block, 1, at) == 1; at++) hash = hash * 31 + block[0];
  printf("%x\n", hash);
}
