// The C++ library calls the compiler's built-in functions for these.
#include <cmath>
#include <cstdio>

int main() {
  volatile double x = 48.5;
  int a, b, c;
  double whole;
  double sum = std::frexp(x, &a) + std::frexp((float)x, &b) + std::frexp((long double)x, &c) + std::modf(x, &whole);
  printf("%g %d %d %d %g %g\n", sum, a, b, c, whole, std::ldexp(x, a));
  sum = std::remquo(x, 5.0, &a);
  printf("%g %d\n", sum, a % 8);
}
