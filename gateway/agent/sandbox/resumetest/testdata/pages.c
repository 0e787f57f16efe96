// This program changes random pages of its data, its heap and its stack, and prints hashes of them and of its files.
// The chunk has the KiB of the heap and the exit status.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static unsigned char data[40000] = {[0 ... 39999] = 7};
static unsigned long long hash;

#ifdef IN_PLACE
static unsigned char shared[1 << 20];
__attribute__((export_name("shardy_shared_address"))) void *shared_address(void) { return shared + 3; }
#endif

static void mix(const unsigned char *bytes, size_t size) {
  for (size_t i = 0; i < size; i += 61) hash = hash * 1099511628211u + bytes[i] + 1;
}

static void change(unsigned char *bytes, size_t size) {
  mix(bytes, size);
  size_t at = rand() % size;
  memset(bytes + at, "\0\7\1\2"[rand() % 4], rand() % (size - at));
}

static void mix_file(const char *name) {
  unsigned char buffer[4000];
  FILE *f = fopen(name, "r");
  for (size_t n; (n = fread(buffer, 1, sizeof buffer, f));) mix(buffer, n);
  fclose(f);
}

int main(void) {
  int kib, status;
  if (scanf("%d %d", &kib, &status) != 2) return 1;
  fputs("begun\n", stderr);
  unsigned char stack[30000] = {0}, *heap = memset(malloc(kib << 10), 1, kib << 10);
  for (int round = 0; round < 20; round++) {
    change(data, sizeof data);
    change(stack, sizeof stack);
    change(heap, kib << 10);
#ifdef IN_PLACE
    change(shared + 100000, 20000);
#endif
    mix_file("/data/shared");
    mix_file("/dev/stdin");
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    printf("%llx %ld %p %p\n", hash, now.tv_nsec, stack, heap);
  }
  return status;
}
