// wasi-libc computes these functions of a long double with the precision and the range of a double. Programs choose that type for
// numbers such as exp(-1000), which would silently become 0.
#include "internal.h"
#include <math.h>

typedef long double quad;

// The first part of log(2) has 64 bits, so its product with an exponent is exact.
static const quad ln2_high = 0x0.b17217f7d1cf79abp0L, ln2_low = 0x0.c9e3b39803f2f6af40f343267298b62dp-64L;
static const quad ln10 = 2.302585092994045684017991454684364208L;

// A division is slow, so the series take their coefficients from tables.
enum { EXP_TERMS = 26, LOG_TERMS = 24 };
static quad inverse_factorials[EXP_TERMS], odd_inverses[LOG_TERMS]; // 1 / (n + 1)! and 1 / (2n + 1)

static void fill_tables(void) {
  if (odd_inverses[0]) return;
  quad factorial = 1;
  for (int n = 0; n < EXP_TERMS; n++) inverse_factorials[n] = 1 / (factorial *= n + 1);
  for (int n = 0; n < LOG_TERMS; n++) odd_inverses[n] = 1.0L / (2 * n + 1);
}

// small_expm1 sums the series of exp(x) - 1, for |x| <= 1/2.
static quad small_expm1(quad x) {
  fill_tables();
  quad sum = 0;
  for (int n = EXP_TERMS - 1; n >= 0; n--) sum = (sum + inverse_factorials[n]) * x;
  return sum;
}

// exact_if_close returns the number of 64 bits that differs from a result only by its rounding errors, if there is one. Programs
// truncate results such as powl(9, 0.5) and log10l(1000), which x86-64 computes exactly.
static quad exact_if_close(quad result) {
  if (!isnormal(result)) return result;
  int twos;
  quad scaled = frexpl(result, &twos) * 0x1p64L, whole = roundl(scaled);
  return fabsl(scaled - whole) < 0x1p-32L ? scalbnl(whole, twos - 64) : result;
}

WEAK quad expl(quad x) {
  if (!(fabsl(x) < 12000)) return exp(x); // The result is 0, infinite or NaN.
  int twos = lround(x / M_LN2);
  return scalbnl(1 + small_expm1(x - twos * ln2_high - twos * ln2_low), twos);
}

WEAK quad expm1l(quad x) { return fabsl(x) <= 0.5 ? small_expm1(x) : expl(x) - 1; }

// logl sums the series of 2 atanh((m - 1) / (m + 1)), for a significand m between sqrt(1/2) and sqrt(2).
WEAK quad logl(quad x) {
  if (!(x > 0) || isinf(x)) return log(x < 0 ? -1 : x);
  int twos;
  quad m = frexpl(x, &twos);
  if (m < M_SQRT1_2) {
    m *= 2;
    twos--;
  }
  fill_tables();
  quad s = (m - 1) / (m + 1), square = s * s, sum = 0;
  for (int n = LOG_TERMS - 1; n > 0; n--) sum = (sum + odd_inverses[n]) * square;
  return twos * ln2_high + (twos * ln2_low + 2 * s * sum + 2 * s);
}

// The quotient corrects the rounding of 1 + x.
WEAK quad log1pl(quad x) { return 1 + x == 1 || x == INFINITY ? x : logl(1 + x) * (x / (1 + x - 1)); }

WEAK quad powl(quad x, quad y) {
  if (fabsl(y) <= 64 && y == (int)y) return __builtin_powil(x, y);
  if (x == 1) return 1;
  if (x < 0 && (y == truncl(y) || isinf(x))) return (fabsl(fmodl(y, 2)) == 1 ? -1 : 1) * powl(-x, y);
  return exact_if_close(expl(y * logl(x)));
}

WEAK quad log10l(quad x) { return exact_if_close(logl(x) / ln10); }

WEAK quad sinhl(quad x) {
  quad e = expm1l(fabsl(x));
  return copysignl(isinf(e) ? e : (e + e / (e + 1)) / 2, x);
}

WEAK quad coshl(quad x) {
  quad e = expl(fabsl(x));
  return (e + 1 / e) / 2;
}

WEAK quad tanhl(quad x) {
  quad e = expm1l(-2 * fabsl(x));
  return copysignl(e / (e + 2), x);
}

WEAK quad asinhl(quad x) {
  quad a = fabsl(x);
  return isinf(x) ? x : copysignl(log1pl(a + a * (a / (1 + hypotl(1, a)))), x);
}

WEAK quad acoshl(quad x) { return log1pl(x - 1 + sqrtl(x - 1) * sqrtl(x + 1)); }
WEAK quad atanhl(quad x) { return copysignl(log1pl(2 * fabsl(x) / (1 - fabsl(x))) / 2, x); }

WEAK quad log2l(quad x) { return exact_if_close(logl(x) / (ln2_high + ln2_low)); }

// Within the range of a double, its precision must do. Beyond it, Stirling's series is more exact than that.
WEAK quad tgammal(quad x) {
  if (!(x > 171) || isinf(x)) return tgamma(x);
  quad s = 1 / (x * x);
  return expl((x - 0.5) * logl(x) - x + logl(8 * atanl(1)) / 2 + (1.0L / 12 - s * (1.0L / 360 - s / 1260)) / x);
}

// Likewise, the asymptotic series takes over where a double would underflow.
WEAK quad erfcl(quad x) {
  if (!(x > 26)) return erfc(x);
  quad sum = 1;
  for (int n = 19; n > 0; n -= 2) sum = 1 - sum * n / (2 * x * x);
  return expl(-x * x) / (x * sqrtl(4 * atanl(1))) * sum;
}

// Near zero, the first term of the series takes over.
WEAK quad erfl(quad x) { return fabsl(x) < 0x1p-60 ? x / sqrtl(atanl(1)) : erf(x); }
