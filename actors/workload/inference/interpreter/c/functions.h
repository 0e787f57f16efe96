// Math functions on vectors of four floats. They use only addition, multiplication, division and
// square root, whose results are the same on every machine. The polynomials are Taylor series with
// enough terms for float32.
static inline v4 choose(m4 mask, v4 a, v4 b) { return (v4)(((m4)a & mask) | ((m4)b & ~mask)); }
static inline v4 least(v4 a, v4 b) { return __builtin_wasm_pmin_f32x4(a, b); }
static inline v4 most(v4 a, v4 b) { return __builtin_wasm_pmax_f32x4(a, b); }
static inline v4 absolute(v4 x) { return __builtin_wasm_abs_f32x4(x); }
static inline v4 root(v4 x) { return __builtin_wasm_sqrt_f32x4(x); }

// e^x = 2^k e^r with |r| <= ln 2 / 2. Adding 3 * 2^22 rounds k to an integer.
static INLINE v4 exponential(v4 x) {
  v4 y = most(least(x, EVERY(89.f)), EVERY(-104.f));
  v4 t = y * 1.44269504f + 12582912.f, k = t - 12582912.f;
  v4 r = y - k * 0.693359375f + k * 2.12194440e-4f; // ln 2 is split in two so that the first part times k is exact
  v4 p = r * (1 / 5040.f) + 1 / 720.f;
  p = p * r + 1 / 120.f;
  p = p * r + 1 / 24.f;
  p = p * r + 1 / 6.f;
  p = p * r + 0.5f;
  p = p * r + 1.f;
  p = p * r + 1.f;
  // 2^k may not be a float32, so it is applied in two halves. A result that would underflow is
  // multiplied by zero instead, because CPUs take long to underflow and masks make that common.
  m4 both = (m4)t - 0x4b400000 + 254, half = both >> 1;
  return p * (v4)(half << 23) * (v4)((both - half) << 23 & (y > -104.f));
}

// x = 2^k m with m close to 1, and ln m = 2 artanh((m - 1) / (m + 1)).
static v4 logarithm(v4 x) {
  m4 tiny = x < 1.17549435e-38f;
  v4 y = choose(tiny, x * 8388608.f, x);
  m4 k = ((m4)y - 0x3f3504f3) >> 23; // m is between sqrt(1/2) and sqrt(2)
  v4 m = (v4)((m4)y - (k << 23));
  v4 s = (m - 1.f) / (m + 1.f), q = s * s;
  v4 p = q * (2 / 9.f) + 2 / 7.f;
  p = p * q + 2 / 5.f;
  p = p * q + 2 / 3.f;
  p = p * q + 2.f;
  v4 e = __builtin_convertvector(k, v4) - choose(tiny, EVERY(23.f), EVERY(0.f));
  v4 l = e * 0.693359375f + (s * p - e * 2.12194440e-4f);
  l = choose(x == 0.f, EVERY(-__builtin_inff()), l);
  l = choose(x < 0.f, EVERY(__builtin_nanf("")), l);
  return choose(((x == x) & (x < __builtin_inff())) | (x < 0.f), l, x);
}

static INLINE v4 sigmoid(v4 x) { return 1.f / (1.f + exponential(-x)); }

static INLINE v4 tangent(v4 x) { // hyperbolic tangent
  v4 a = absolute(x), q = x * x;
  v4 p = q * (62 / 2835.f) - 17 / 315.f;
  p = p * q + 2 / 15.f;
  p = p * q - 1 / 3.f;
  v4 t = 1.f - 2.f / (exponential(2.f * a) + 1.f);
  return choose(a < 0.25f, x * (1.f + q * p), choose(x < 0.f, -t, t));
}

// The error function uses a series for small arguments, and otherwise formula 7.1.26 of Abramowitz
// and Stegun, whose error is at most 1.5e-7.
static INLINE v4 error_function(v4 x) {
  v4 a = absolute(x), q = x * x;
  v4 p = q * (-1 / 1320.f) + 1 / 216.f;
  p = p * q - 1 / 42.f;
  p = p * q + 1 / 10.f;
  p = p * q - 1 / 3.f;
  p = p * q + 1.f;
  v4 t = 1.f / (1.f + 0.3275911f * a);
  v4 s = t * 1.061405429f - 1.453152027f;
  s = s * t + 1.421413741f;
  s = s * t - 0.284496736f;
  s = s * t + 0.254829592f;
  v4 y = 1.f - s * t * exponential(-q);
  return choose(a < 0.5f, x * p * 1.12837917f, choose(x < 0.f, -y, y));
}

f32 sinf(f32), cosf(f32), powf(f32, f32); // from the C library

// sine returns sin(x + quarter * pi / 2) for a quarter of 0 or 1. Its reduction of the argument
// loses digits if x is large or the result is near zero, so the C library computes those lanes.
static v4 sine(v4 x, i32 quarter) {
  v4 t = x * 0.636619772f + 12582912.f, k = t - 12582912.f;
  v4 r = x - k * 1.5703125f - k * 4.83751297e-4f - k * 7.54978995e-8f; // pi / 2 is split in three
  m4 n = (m4)t + quarter;
  v4 q = r * r;
  v4 s = q * (1 / 362880.f) - 1 / 5040.f;
  s = r * (1.f + q * ((s * q + 1 / 120.f) * q - 1 / 6.f));
  v4 c = q * (1 / 40320.f) - 1 / 720.f;
  c = 1.f - q * 0.5f + q * q * (c * q + 1 / 24.f);
  v4 y = choose((n & 1) != 0, c, s);
  y = choose((n & 2) != 0, -y, y);
  m4 precise = (absolute(x) < 8192.f) & (absolute(y) >= absolute(k) * 1e-6f);
  if (__builtin_wasm_all_true_i32x4(precise)) return y;
  for (int i = 0; i < 4; i++) if (!precise[i]) y[i] = quarter ? cosf(x[i]) : sinf(x[i]);
  return y;
}

static v4 power(v4 x, v4 y) { return (v4){powf(x[0], y[0]), powf(x[1], y[1]), powf(x[2], y[2]), powf(x[3], y[3])}; }

// The activation functions that a step can apply to each element before storing it. The codes match
// plan/step.go.
enum {
  NONE, CLIP, HARD_SWISH, HARD_SIGMOID, SIGMOID, SWISH, SQRT, EXP, TANH, ABS, NEGATE, LEAKY, RECIPROCAL, FLOOR, CEIL, ROUND, LOG, ERF, ELU,
  SIGN, SOFTPLUS, THRESHOLD, NOT, SIN, COS, IS_NAN, TRUNC, BYTES, WORDS, DIVIDED_SWISH, SCALED = 256
};
typedef struct { u32 code; f32 a, b, scale, shift; } Activation; // with SCALED, the result is then scaled and shifted

static INLINE v4 function(v4 x, u32 code, const Activation *f) {
  v4 zero = EVERY(0.f), one = EVERY(1.f);
  switch (code) {
  case NONE: return x;
  case CLIP: return least(most(x, EVERY(f->a)), EVERY(f->b));
  case HARD_SWISH: return x * least(most(x * (1 / 6.f) + 0.5f, zero), one);
  case DIVIDED_SWISH: return x * least(most(x + 3.f, zero), EVERY(6.f)) / 6.f;
  case HARD_SIGMOID: return least(most(x * f->a + f->b, zero), one);
  case SIGMOID: return sigmoid(x);
  case SWISH: return x * sigmoid(x);
  case SQRT: return root(x);
  case EXP: return exponential(x);
  case TANH: return tangent(x);
  case ABS: return absolute(x);
  case NEGATE: return -x;
  case LEAKY: return choose(x < 0.f, x * f->a, x);
  case RECIPROCAL: return 1.f / x;
  case FLOOR: return __builtin_wasm_floor_f32x4(x);
  case CEIL: return __builtin_wasm_ceil_f32x4(x);
  case ROUND: return __builtin_wasm_nearest_f32x4(x);
  case TRUNC: return __builtin_wasm_trunc_f32x4(x);
  case LOG: return logarithm(x);
  case ERF: return error_function(x);
  case ELU: return choose(x < 0.f, (exponential(x * f->b) - 1.f) * f->a, x);
  case SIGN: return choose(x > 0.f, one, choose(x < 0.f, -one, absolute(x)));
  case SOFTPLUS: return most(x, zero) + logarithm(1.f + exponential(-absolute(x)));
  case THRESHOLD: return choose(x > f->a, x, zero);
  case NOT: return choose(x == 0.f, one, zero);
  case SIN: return sine(x, 0);
  case COS: return sine(x, 1);
  case IS_NAN: return choose(x == x, zero, one);
  case BYTES: return least(most(__builtin_wasm_nearest_f32x4(x) + f->a, EVERY(f->b)), EVERY(f->b + 255.f));
  case WORDS: return least(most(__builtin_wasm_nearest_f32x4(x) + f->a, EVERY(f->b)), EVERY(f->b + 65535.f));
  }
  __builtin_trap();
}

// store stores the first n lanes. It keeps their bits, so they may be integers.
static inline void store(f32 *to, v4 v, u32 n) {
  if (n >= 4) {
    STORE(to, v);
    return;
  }
  FULLY for (u32 i = 0; i < 3; i++) if (n > i) ((i32 *)to)[i] = ((m4)v)[i];
}

// These statements store n elements at y and advance y. The expression gives the vector at the
// offset k, and advance moves its pointers by step elements. MAP is unrolled, with the highest
// offset first so that wazero needs only one bounds check per pointer.
#define MAP_ONCE(y, n, advance, expression) \
  ONCE for (i32 left = (n), k = 0, step = 4; left > 0; left -= step, y += step) { store(y + k, expression, left); advance; }
#define MAP(y, n, advance, expression) { \
    u32 rest = (n); \
    ONCE for (u32 step = 16; rest >= step; rest -= step, y += step) { \
      FULLY for (int k = 12; k >= 0; k -= 4) STORE(y + k, expression); \
      advance; \
    } \
    MAP_ONCE(y, rest, advance, expression) \
  }

static KERNEL v4 activate(v4 x, const Activation *f) {
  x = function(x, f->code & (SCALED - 1), f);
  return f->code & SCALED ? x * f->scale + f->shift : x;
}

// The common functions have loops of their own, which avoids a call per vector.
#define ACTIVATE(loop, code) \
  static KERNEL void activate_##code(f32 *x, u32 n, const Activation *given) { \
    const Activation f = *given; \
    loop(x, n, , function(LOAD(x + k), code, &f)) \
  }
#define FREQUENT(X) \
  X(MAP, CLIP) X(MAP, HARD_SWISH) X(MAP, DIVIDED_SWISH) X(MAP, LEAKY) X(MAP, ROUND) X(MAP, BYTES) \
  X(MAP_ONCE, HARD_SIGMOID) X(MAP_ONCE, SIGMOID) X(MAP_ONCE, SWISH) X(MAP_ONCE, TANH) X(MAP_ONCE, ERF)
FREQUENT(ACTIVATE)

// activate_all applies an activation to n consecutive elements.
static KERNEL void activate_all(f32 *x, u32 n, const Activation *f) {
  switch (f->code & (SCALED - 1)) {
  case NONE: break;
#define CASE(loop, code) case code: activate_##code(x, n, f); break;
  FREQUENT(CASE)
#undef CASE
  default:
    MAP_ONCE(x, n, , activate(LOAD(x), f))
    return;
  }
  v4 scale = EVERY(f->scale), shift = EVERY(f->shift);
  if (f->code & SCALED) MAP(x, n, , LOAD(x + k) * scale + shift)
}

static inline v4 finish(v4 x, const Activation *f) { // like activate, with the common cases inlined
  if (f->code == NONE) return x;
  if (f->code == CLIP) return least(most(x, EVERY(f->a)), EVERY(f->b));
  return activate(x, f);
}

