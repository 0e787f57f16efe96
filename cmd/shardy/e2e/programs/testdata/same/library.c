// The C library behaves like that of Linux.
#include <fcntl.h>
#include <getopt.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <zlib.h>

static void random_numbers(void) {
  static int state[64];
  printf("%d %.17g\n", rand(), drand48());
  for (unsigned seed = 0; seed < 4000000000u; seed += 1400000001) {
    unsigned own = seed;
    srand(seed);
    srand48(seed);
    printf("%d %ld %d\n", rand(), lrand48(), rand_r(&own));
    for (int size = 8; size <= 256; size *= 2) {
      char *old = initstate(seed, (char *)state, size);
      printf("%ld ", random());
      setstate(old);
      printf("%ld\n", random());
    }
  }
}

static int by_first_byte(const void *a, const void *b) { return *(char *)a % 5 - *(char *)b % 5; }

static void sorting(void) {
  for (int size = 1; size < 50; size++) {
    unsigned char bytes[5000];
    for (int i = 0; i < sizeof bytes; i++) bytes[i] = rand();
    qsort(bytes, 100, size, by_first_byte);
    printf("%lx\n", crc32(0, bytes, sizeof bytes));
  }
}

// Random command lines are parsed in every mode.
static void options(void) {
  char *pool[] = {"-a", "-ab", "-bx", "-c", "-cy", "x", "y", "-", "--",
                  "--size", "--siz=3", "--si", "--silent=1", "-q", "-size"};
  const char *modes[] = {"ab:c::", "+ab:c::", "-ab:c::", ":ab:c::"};
  struct option names[] = {{"size", 1, 0, 's'}, {"silent", 0, 0, 'l'}, {0}};
  opterr = 0;
  for (int round = 0; round < 3000; round++) {
    char *words[8] = {"program"};
    int count = 1 + rand() % 7, c;
    for (int i = 1; i < count; i++) words[i] = pool[rand() % (sizeof pool / sizeof *pool)];
    const char *mode = modes[round % 4];
    optind = 0;
    do {
      c = round % 3 ? (round % 3 == 1 ? getopt_long : getopt_long_only)(count, words, mode, names, 0)
                    : getopt(count, words, mode);
      printf("%d,%s,%d ", c, optarg ? optarg : "", optind);
    } while (c != -1);
    for (int i = 1; i < count; i++) printf("%s ", words[i]);
    puts(mode);
  }
}

static void files(void) {
  FILE *file = tmpfile();
  fflush(stdout);
  int saved = dup(1);
  dup2(fileno(file), 1);
  printf("redirected %.3Lf\n", 1.5L);
  fflush(stdout);
  dup2(saved, 1);
  close(saved);
  char *mapped = mmap(0, 10, PROT_READ | PROT_WRITE, MAP_SHARED, fileno(file), 0), line[40];
  mapped[0] = 'R';
  munmap(mapped, 10);
  rewind(file);
  printf("read: %s", fgets(line, sizeof line, file));
  gzFile packed = gzopen("packed.gz", "w");
  gzputs(packed, line);
  gzclose(packed);
  printf("unpacked: %s", gzgets(gzopen("packed.gz", "r"), line, sizeof line));
  freopen("packed.gz", "r", stdin);
  printf("%d\n", getchar());
}

static sigjmp_buf resume;
static void jump(int number) { siglongjmp(resume, number); }

static void signals(void) {
  sigaction(SIGALRM, &(struct sigaction){.sa_handler = jump}, 0);
  if (!sigsetjmp(resume, 1)) {
    raise(SIGALRM);
    puts("the handler did not run");
  }
  if (!sigsetjmp(resume, 1)) {
    setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_usec = 1000}, 0);
    for (;;) pause();
  }
  printf("%ld %d\n", (long)CLOCKS_PER_SEC, wait(0));
}

int main(int argc, char **argv, char **environment) {
  printf("%d %d\n", argc, clock() < CLOCKS_PER_SEC);
  static char text[2000];
  for (int i = 0; i < 300; i++) sprintf(text, "%s %d", text, i);
  puts(text);
  random_numbers();
  sorting();
  options();
  files();
  signals();
}
