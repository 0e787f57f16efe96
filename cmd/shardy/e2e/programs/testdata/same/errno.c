// Mathematical functions report their errors in errno.
#include <errno.h>
#include <math.h>
#include <stdio.h>

extern int errno;

static void report(double result) {
  putchar(errno == EDOM ? 'd' : errno == ERANGE ? 'r' : '-');
  errno = 0;
}

int main(void) {
  volatile double values[] = {-2000, -1, 0, 0.5, 1, 2000, INFINITY, NAN};
  for (int i = 0; i < 8; i++) {
    errno = 0;
    report(sqrt(values[i]));
    report(log(values[i]));
    report(expf(values[i]));
    report(pow(values[i], -200.5));
    report(acos(values[i]));
    report(sin(values[i]));
    report(cosh(values[i]));
    report(atanh(values[i]));
    report(fmod(1, values[i]));
    putchar('\n');
  }
}
