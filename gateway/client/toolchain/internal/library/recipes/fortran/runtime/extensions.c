// This file has the usual intrinsics of gfortran that flang takes for external procedures.
// The address of an omitted argument is null, and the lengths of strings follow the other arguments.
#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

int shardy_linux_errno(int);

// fortran_intrinsics.go of package toolchain gives these names to the calls.
#define EXTENSION(name) gfortran_extension_##name

// rand is the "minimal standard" generator of Park and Miller.
static uint64_t rand_state = 1;

static void seed_rand(int seed) { rand_state = seed ? seed : 123459876; }

// A flag of 1 restarts the sequence, and any other but 0 is a seed.
static int draw(const int *flag) {
  if (flag && *flag) seed_rand(*flag == 1 ? 0 : *flag);
  rand_state = rand_state * 16807 % INT32_MAX;
  return rand_state;
}

static float draw_real(const int *flag) { return ((draw(flag) - 1) & ~511u) * 0x1p-31f; }

void EXTENSION(srand)(const int *seed) { seed_rand(*seed); }
int EXTENSION(irand)(const int *flag) { return draw(flag); }
float EXTENSION(rand)(const int *flag) { return draw_real(flag); }
float EXTENSION(ran)(const int *flag) { return draw_real(flag); }

int EXTENSION(time)(void) { return time(NULL); }
int64_t EXTENSION(time8)(void) { return time(NULL); }

static struct tm now(void) { return *localtime(&(time_t){time(NULL)}); }

void EXTENSION(idate)(int values[3]) {
  struct tm t = now();
  memcpy(values, (int[]){t.tm_mday, t.tm_mon + 1, t.tm_year + 1900}, sizeof(int[3]));
}

void EXTENSION(itime)(int values[3]) {
  struct tm t = now();
  memcpy(values, (int[]){t.tm_hour, t.tm_min, t.tm_sec}, sizeof(int[3]));
}

float EXTENSION(secnds)(const float *since) {
  enum { day = 24 * 60 * 60 };
  struct timespec t;
  clock_gettime(CLOCK_REALTIME, &t);
  return fmod(t.tv_sec % day + t.tv_nsec * 1e-9 - fmod(*since, day) + day, day);
}

// dtime is a function, or a subroutine with a second argument.
float EXTENSION(dtime)(float times[2], float *result) {
  static clock_t last;
  clock_t previous = last;
  last = clock();
  times[0] = (float)(last - previous) / CLOCKS_PER_SEC;
  times[1] = 0;
  if (result) *result = times[0];
  return times[0];
}

static size_t trimmed_length(const char *text, size_t length) {
  while (length > 0 && text[length - 1] == ' ') length--;
  return length;
}

int EXTENSION(lnblnk)(const char *text, size_t length) { return trimmed_length(text, length); }

// These procedures have an optional status after their string. Without it, the string's length takes its place, and the last
// argument is 0.
struct string_and_status {
  char *text;
  size_t length;
  int *status;
};

static struct string_and_status arguments(char *text, int *status, size_t length) {
  if (length == 0) return (struct string_and_status){text, (size_t)status, NULL};
  return (struct string_and_status){text, length, status};
}

static int with_path(int (*call)(const char *), struct string_and_status a) {
  char *path = strndup(a.text, trimmed_length(a.text, a.length));
  int result = call(path) ? shardy_linux_errno(errno) : 0;
  free(path);
  if (a.status) *a.status = result;
  return result;
}

int EXTENSION(unlink)(char *path, int *status, size_t length) { return with_path(unlink, arguments(path, status, length)); }
int EXTENSION(chdir)(char *path, int *status, size_t length) { return with_path(chdir, arguments(path, status, length)); }

int EXTENSION(access)(const char *name, const char *mode, size_t name_length, size_t mode_length) {
  int wanted = F_OK;
  for (size_t i = 0; i < mode_length; i++) {
    if (!strchr(" rwxRWX", mode[i])) return -1;
    if (tolower(mode[i]) == 'r') wanted |= R_OK;
    if (tolower(mode[i]) == 'w') wanted |= W_OK;
    if (tolower(mode[i]) == 'x') wanted |= X_OK;
  }
  char *path = strndup(name, trimmed_length(name, name_length));
  int result = access(path, wanted) ? shardy_linux_errno(errno) : 0;
  free(path);
  return result;
}

int EXTENSION(hostnm)(char *name, int *status, size_t length) {
  struct string_and_status a = arguments(name, status, length);
  int result = gethostname(a.text, a.length) ? errno : 0;
  size_t used = result ? 0 : strnlen(a.text, a.length);
  memset(a.text + used, ' ', a.length - used);
  if (a.status) *a.status = result;
  return result;
}

double EXTENSION(derfc)(const double *x) { return erfc(*x); }
double EXTENSION(dgamma)(const double *x) { return tgamma(*x); }
double EXTENSION(dlgama)(const double *x) { return lgamma(*x); }
float EXTENSION(algama)(const float *x) { return lgammaf(*x); }
