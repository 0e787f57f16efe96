// This file has the mathematical functions of real(16). The C library computes its exponentials and logarithms of a long double
// with the precision of a double, so they are written here. A function that is missing here is an error of the link.
#include <complex.h>
#include <math.h>

typedef long double quad;
typedef long double complex complex_quad;

// The first part of log(2) has 64 bits, so its product with an exponent is exact.
static const quad ln2_high = 0x0.b17217f7d1cf79abp0L, ln2_low = 0x0.c9e3b39803f2f6af40f343267298b62dp-64L;
static const quad ln10 = 2.302585092994045684017991454684364208L;

// small_expm1 sums the series of exp(x) - 1, for |x| <= 1/2.
static quad small_expm1(quad x) {
  quad sum = 0;
  for (int n = 28; n > 0; n--) sum = (1 + sum) * x / n;
  return sum;
}

static quad exponential(quad x) {
  if (!(fabsl(x) < 12000)) return exp(x); // The result is 0, infinite or NaN.
  int twos = lround(x / M_LN2);
  return scalbnl(1 + small_expm1(x - twos * ln2_high - twos * ln2_low), twos);
}

static quad exponential_minus_1(quad x) { return fabsl(x) <= 0.5 ? small_expm1(x) : exponential(x) - 1; }

// logarithm sums the series of 2 atanh((m - 1) / (m + 1)), for a significand m between sqrt(1/2) and sqrt(2).
static quad logarithm(quad x) {
  if (!(x > 0) || isinf(x)) return log(x < 0 ? -1 : x);
  int twos;
  quad m = frexpl(x, &twos);
  if (m < M_SQRT1_2) {
    m *= 2;
    twos--;
  }
  quad s = (m - 1) / (m + 1), sum = 0;
  for (int n = 47; n > 1; n -= 2) sum = (sum + 1.0L / n) * s * s;
  return twos * ln2_high + (twos * ln2_low + 2 * s * sum + 2 * s);
}

// The quotient corrects the rounding of 1 + x.
static quad logarithm_1_plus(quad x) { return 1 + x == 1 || x == INFINITY ? x : logarithm(1 + x) * (x / (1 + x - 1)); }

static quad power(quad x, quad y) {
  if (fabsl(y) <= 64 && y == (int)y) return __builtin_powil(x, y);
  if (x == 1) return 1;
  if (x < 0 && y == truncl(y)) return (fmodl(y, 2) ? -1 : 1) * power(-x, y);
  return exponential(y * logarithm(x));
}

static quad logarithm_10(quad x) {
  quad result = logarithm(x) / ln10, whole = roundl(result);
  return fabsl(whole) <= 48 && __builtin_powil(10, whole) == x ? whole : result; // Programs count digits with it.
}

static quad hyperbolic_sine(quad x) {
  quad e = exponential_minus_1(fabsl(x));
  return copysignl(isinf(e) ? e : (e + e / (e + 1)) / 2, x);
}

static quad hyperbolic_cosine(quad x) {
  quad e = exponential(fabsl(x));
  return (e + 1 / e) / 2;
}

static quad hyperbolic_tangent(quad x) {
  quad e = exponential_minus_1(-2 * fabsl(x));
  return copysignl(e / (e + 2), x);
}

static quad area_sine(quad x) {
  quad a = fabsl(x);
  return isinf(x) ? x : copysignl(logarithm_1_plus(a + a * (a / (1 + hypotl(1, a)))), x);
}

static quad area_cosine(quad x) { return logarithm_1_plus(x - 1 + sqrtl(x - 1) * sqrtl(x + 1)); }
static quad area_tangent(quad x) { return copysignl(logarithm_1_plus(2 * fabsl(x) / (1 - fabsl(x))) / 2, x); }

#define UNARY(name, function) quad _FortranA##name##F128(quad x) { return function(x); }
#define BINARY(name, function) quad _FortranA##name##F128(quad x, quad y) { return function(x, y); }

UNARY(Exp, exponential)
UNARY(Log, logarithm)
UNARY(Log10, logarithm_10)
UNARY(Sqrt, sqrtl)
UNARY(Sin, sinl)
UNARY(Cos, cosl)
UNARY(Tan, tanl)
UNARY(Asin, asinl)
UNARY(Acos, acosl)
UNARY(Atan, atanl)
UNARY(Sinh, hyperbolic_sine)
UNARY(Cosh, hyperbolic_cosine)
UNARY(Tanh, hyperbolic_tangent)
UNARY(Asinh, area_sine)
UNARY(Acosh, area_cosine)
UNARY(Atanh, area_tangent)
UNARY(Ceil, ceill)
UNARY(Floor, floorl)
UNARY(Round, roundl)
UNARY(Trunc, truncl)
BINARY(Pow, power)
BINARY(Atan2, atan2l)
BINARY(Hypot, hypotl)

int _FortranALroundF128(quad x) { return lroundl(x); }
long _FortranALlroundF128(quad x) { return lroundl(x); }
quad _FortranAFmaF128(quad x, quad y, quad z) { return fmal(x, y, z); }
quad _FortranACAbsF128(complex_quad z) { return hypotl(creall(z), cimagl(z)); }

complex_quad _FortranACExpF128(complex_quad z) { return exponential(creall(z)) * CMPLXL(cosl(cimagl(z)), sinl(cimagl(z))); }
complex_quad _FortranACLogF128(complex_quad z) { return CMPLXL(logarithm(_FortranACAbsF128(z)), atan2l(cimagl(z), creall(z))); }
complex_quad _FortranACPowF128(complex_quad z, complex_quad w) { return z == 0 ? w == 0 : _FortranACExpF128(w * _FortranACLogF128(z)); }

complex_quad _FortranACSinF128(complex_quad z) {
  return CMPLXL(sinl(creall(z)) * hyperbolic_cosine(cimagl(z)), cosl(creall(z)) * hyperbolic_sine(cimagl(z)));
}

complex_quad _FortranACCosF128(complex_quad z) {
  return CMPLXL(cosl(creall(z)) * hyperbolic_cosine(cimagl(z)), -sinl(creall(z)) * hyperbolic_sine(cimagl(z)));
}

complex_quad _FortranACSqrtF128(complex_quad z) {
  if (z == 0) return CMPLXL(0, cimagl(z));
  quad large = sqrtl((fabsl(creall(z)) + _FortranACAbsF128(z)) / 2), small = fabsl(cimagl(z)) / (2 * large);
  return creall(z) >= 0 ? CMPLXL(large, copysignl(small, cimagl(z))) : CMPLXL(small, copysignl(large, cimagl(z)));
}
