// The initialiser of this program fills a table, and each task prints the entries that its input selects. The variable
// ACTION makes the initialiser do something that a snapshot cannot save.
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define EXPORT(name) __attribute__((export_name(name)))

__attribute__((import_module("shardy"), import_name("call_depth_left"))) int call_depth_left(void);

enum { SIZE = 1 << 20 };
static unsigned *table, seed, constructed;

__attribute__((constructor)) static void construct(void) { constructed += getenv("PATH") == NULL; }

static time_t first_date, first_uptime;

static time_t uptime(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec;
}

static int is(const char *action) { return getenv("ACTION") && !strcmp(getenv("ACTION"), action); }

EXPORT("shardy_init") void init(void) {
  unsigned factor = 1;
  FILE *data = fopen("/data/factor", "r");
  if (data && (fscanf(data, "%u", &factor) != 1 || (!is("open") && fclose(data)))) abort();
  table = malloc(SIZE * sizeof *table); // This grows the memory.
  for (unsigned i = 0; i < SIZE; i++) table[i] = i < 1000 ? factor * i * i : 0;
  if (is("random")) getentropy(&seed, sizeof seed);
  if (is("clock")) sleep(100), first_date = time(0), first_uptime = uptime();
  if (is("change")) close(open("factor", O_TRUNC | O_WRONLY));
  if (is("read")) getchar();
  if (is("write")) write(1, "x", 1);
  if (is("create")) close(open("/tmp/f", O_CREAT | O_WRONLY, 0));
  if (is("close")) close(2);
  if (is("exit")) exit(0);
  if (is("fail")) fputs("no index\n", stderr), exit(3);
}

#ifdef RESEED
EXPORT("shardy_reseed") void reseed(void) { getentropy(&seed, sizeof seed); }
#endif

// descend recurses until the budget for calls is nearly used up, and returns the number of levels.
static __attribute__((noinline)) int descend(void) {
  volatile int levels = call_depth_left() > 0 ? descend() : 0;
  return levels + 1;
}

static int run(void) {
  if (!table) init();
  char word[20];
  while (scanf("%19s", word) == 1) {
    if (!strcmp(word, "seed")) printf("%u\n", seed);
    else if (!strcmp(word, "clock")) printf("%d %d\n", time(0) >= first_date, (int)(uptime() - first_uptime));
    else if (!strcmp(word, "depth")) printf("%d\n", descend());
    else if (!strcmp(word, "constructed")) printf("%u\n", constructed);
    else printf("%u\n", table[atoi(word)]++);
  }
  return 0;
}

#ifdef REACTOR
EXPORT("_start") void start(void) { exit(run()); }
#else
int main(void) { return run(); }
#endif
