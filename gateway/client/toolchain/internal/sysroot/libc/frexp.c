// `shardy cc` calls these functions in place of __builtin_frexp. Their names cannot clash with a program's declarations.
#include <math.h>

float __shardy_frexp_f32(float x, int *exponent) { return frexpf(x, exponent); }
double __shardy_frexp_f64(double x, int *exponent) { return frexp(x, exponent); }
long double __shardy_frexp_f128(long double x, int *exponent) { return frexpl(x, exponent); }
