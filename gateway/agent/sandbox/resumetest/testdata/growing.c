// This program uses more memory in each round, and keeps files of every kind meanwhile. Its arguments are the rounds,
// the KiB that each adds to its heap and to a file, and whether it continues without memory that it could not get.
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#ifdef IN_PLACE
static unsigned char shared[1 << 20];
__attribute__((export_name("shardy_shared_address"))) void *shared_address(void) { return shared; }
#endif

static unsigned long long hash;

static void mix_file(const char *name) {
  FILE *f = fopen(name, "r");
  if (!f) exit(2);
  for (int c, n = 0; n < 5000 && (c = getc(f)) >= 0; n++) hash = hash * 1099511628211u + c;
  fclose(f);
}

int main(int argc, char **argv) {
  int rounds = atoi(argv[1]), heap_kib = atoi(argv[2]), file_kib = atoi(argv[3]), tolerant = atoi(argv[4]);
  static char block[1024], name[20];
  for (int round = 0; round < rounds; round++) {
    char *added = malloc(heap_kib << 10);
    if (!added && !tolerant) return 3;
    if (added) added[0] = round;

    FILE *log = fopen("/tmp/log", "a");
    memset(block, round + 1, sizeof block);
    for (int n = 0; n < file_kib; n++) fwrite(block, 1, sizeof block, log);
    fclose(log);
    sprintf(name, "/tmp/%d", round % 5);
    if (unlink(name)) fclose(fopen(name, "w"));
    if (round == 3) fclose(fopen("shared", "w"));
    if (round == 6) rename("small", "moved");

    const char *files[] = {"/tmp/log", "/data/shared", "/data/small", "shared", "given", "/dev/stdin"};
    for (int n = 0; n < 6; n++) mix_file(files[n]);
    DIR *directory = opendir(".");
    for (struct dirent *e; (e = readdir(directory));) hash += e->d_name[0];
    closedir(directory);
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    printf("%llx %ld %p %p %s %s\n", hash, now.tv_nsec, name, added, getenv("FIXED"), getenv("OWN"));
  }
}
