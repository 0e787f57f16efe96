// Neither a cancellation nor the end of a mapping may discard work.
#include <pthread.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

static void *work(void *mapped) {
  ((char *)mapped)[3] = 'x';
  for (;;) sleep(1);
}

int main(void) {
  char text[5] = "abcd";
  int fd = fileno(tmpfile());
  pwrite(fd, text, 4, 0);
  void *mapped = mmap(0, 4, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0), *result;
  pthread_t thread;
  pthread_create(&thread, 0, work, mapped);
  pthread_cancel(thread);
  pthread_join(thread, &result);
  pwrite(fd, "H", 1, 0);
  munmap(mapped, 4);
  pread(fd, text, 4, 0);
  printf("%s %d\n", text, result == PTHREAD_CANCELED);
}
