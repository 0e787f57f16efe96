// This file has the mathematical functions of real(16). The C library computes its complex ones with the precision of a
// double, so they are written here. A function that is missing here is an error of the link.
#include <complex.h>
#include <math.h>

typedef long double quad;
typedef long double complex complex_quad;

#define UNARY(name, function) quad _FortranA##name##F128(quad x) { return function(x); }
#define BINARY(name, function) quad _FortranA##name##F128(quad x, quad y) { return function(x, y); }

UNARY(Exp, expl)
UNARY(Log, logl)
UNARY(Log10, log10l)
UNARY(Sqrt, sqrtl)
UNARY(Sin, sinl)
UNARY(Cos, cosl)
UNARY(Tan, tanl)
UNARY(Asin, asinl)
UNARY(Acos, acosl)
UNARY(Atan, atanl)
UNARY(Sinh, sinhl)
UNARY(Cosh, coshl)
UNARY(Tanh, tanhl)
UNARY(Asinh, asinhl)
UNARY(Acosh, acoshl)
UNARY(Atanh, atanhl)
UNARY(Ceil, ceill)
UNARY(Floor, floorl)
UNARY(Round, roundl)
UNARY(Trunc, truncl)
BINARY(Pow, powl)
BINARY(Atan2, atan2l)
BINARY(Hypot, hypotl)

int _FortranALroundF128(quad x) { return lroundl(x); }
long _FortranALlroundF128(quad x) { return lroundl(x); }
quad _FortranAFmaF128(quad x, quad y, quad z) { return fmal(x, y, z); }
quad _FortranACAbsF128(complex_quad z) { return hypotl(creall(z), cimagl(z)); }

complex_quad _FortranACExpF128(complex_quad z) { return expl(creall(z)) * CMPLXL(cosl(cimagl(z)), sinl(cimagl(z))); }
complex_quad _FortranACLogF128(complex_quad z) { return CMPLXL(logl(_FortranACAbsF128(z)), atan2l(cimagl(z), creall(z))); }
complex_quad _FortranACPowF128(complex_quad z, complex_quad w) { return z == 0 ? w == 0 : _FortranACExpF128(w * _FortranACLogF128(z)); }

complex_quad _FortranACSinF128(complex_quad z) {
  return CMPLXL(sinl(creall(z)) * coshl(cimagl(z)), cosl(creall(z)) * sinhl(cimagl(z)));
}

complex_quad _FortranACCosF128(complex_quad z) {
  return CMPLXL(cosl(creall(z)) * coshl(cimagl(z)), -sinl(creall(z)) * sinhl(cimagl(z)));
}

complex_quad _FortranACSqrtF128(complex_quad z) {
  if (z == 0) return CMPLXL(0, cimagl(z));
  quad large = sqrtl((fabsl(creall(z)) + _FortranACAbsF128(z)) / 2), small = fabsl(cimagl(z)) / (2 * large);
  return creall(z) >= 0 ? CMPLXL(large, copysignl(small, cimagl(z))) : CMPLXL(small, copysignl(large, cimagl(z)));
}
