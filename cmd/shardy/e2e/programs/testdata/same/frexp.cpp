// The C++ library calls the compiler's built-in functions for these.
#include <cerrno>
#include <cmath>
#include <cstdio>

int main() {
  try {
    throw -1.0;
  } catch (double x) { // The calls that the compilation adds here must not trap.
    int exponent;
    errno = 0;
    double fraction = std::frexp(x * 12, &exponent) + std::isnan(std::log(x)) + std::isnan(log(x));
    std::printf("%g %d %d\n", fraction, exponent, errno == EDOM);
  }
  volatile double x = 48.5;
  int a, b, c;
  double whole;
  double sum = std::frexp(x, &a) + std::frexp((float)x, &b) + std::frexp((long double)x, &c) + std::modf(x, &whole);
  printf("%g %d %d %d %g %g\n", sum, a, b, c, whole, std::ldexp(x, a));
  sum = std::remquo(x, 5.0, &a);
  printf("%g %d\n", sum, a % 8);
}
