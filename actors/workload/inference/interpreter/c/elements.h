// Element-wise steps, reductions and pooling. A step iterates over six axes, of which the last is
// the innermost.
enum { AXES = 6 };

// check_walk traps unless every element that an iteration visits is in bounds. Strides may be
// negative, because a reversed slice starts at its last element.
static inline void check_walk(u32 at, const u32 *n, const i32 *s, int write) {
  i32 low = 0;
  u64 high = 0;
  for (int a = 0; a < AXES; a++) {
    if (!n[a]) return;
    u64 reach = times(n[a] - 1, s[a] < 0 ? -(i32)s[a] : s[a]);
    if (s[a] >= 0) high += reach;
    else if (reach > at - (u32)-low) __builtin_trap();
    else low -= reach;
  }
  if (write) into(at + low, high + 1 - low);
  else from(at + low, high + 1 - low);
}

#define WALK(n) \
  for (u32 a = 0; a < (n)[0]; a++) for (u32 b = 0; b < (n)[1]; b++) for (u32 c = 0; c < (n)[2]; c++) \
  for (u32 d = 0; d < (n)[3]; d++) for (u32 e = 0; e < (n)[4]; e++)
#define AT(s) (i32)(a * (s)[0] + b * (s)[1] + c * (s)[2] + d * (s)[3] + e * (s)[4])

typedef struct { u32 x, y, n[AXES]; i32 xs[AXES], ys[AXES]; } Copy;
static KERNEL void copy(const Copy *o) {
  check_walk(o->x, o->n, o->xs, 0), check_walk(o->y, o->n, o->ys, 1);
  u32 n = o->n[5];
  i32 xs = o->xs[5], ys = o->ys[5];
  WALK(o->n) {
    const f32 *x = NUMBERS + o->x + AT(o->xs);
    f32 *y = NUMBERS + o->y + AT(o->ys);
    if (xs != 1 || ys != 1) ONCE for (u32 i = n; i; i--, x += xs, y += ys) *(u32 *)y = *(const u32 *)x;
    else if (n > 256) __builtin_memcpy(y, x, n * 4); // a call into the engine, which is slow to start
    else MAP(y, n, x += step, LOAD(x + k))
  }
}

enum { ADD, SUBTRACT, TIMES, DIVIDE, LEAST, MOST, POWER, SLOPE, EQUAL, LESS, LESS_EQUAL, GREATER, GREATER_EQUAL, XOR, FIRST };
static __attribute__((noinline)) v4 combined(u32 op, v4 x, v4 z) {
  v4 zero = EVERY(0.f), one = EVERY(1.f);
  switch (op) {
  case ADD: return x + z;
  case SUBTRACT: return x - z;
  case TIMES: return x * z;
  case DIVIDE: return x / z;
  case LEAST: return choose(z == z, least(x, z), z);
  case MOST: return choose(z == z, most(x, z), z);
  case POWER: return power(x, z);
  case SLOPE: return choose(x < 0.f, x * z, x);
  case EQUAL: return choose(x == z, one, zero);
  case LESS: return choose(x < z, one, zero);
  case LESS_EQUAL: return choose(x <= z, one, zero);
  case GREATER: return choose(x > z, one, zero);
  case GREATER_EQUAL: return choose(x >= z, one, zero);
  case XOR: return choose(x != z, one, zero);
  case FIRST: return x;
  }
  __builtin_trap();
}

static inline v4 some(const f32 *x, i32 stride, u32 i, u32 n) {
  if (stride == 1) return LOAD(x + i);
  if (stride == 0) return EVERY(*x);
  v4 v = EVERY(x[(i32)i * stride]);
  if (i + 1 < n) v[1] = x[(i32)(i + 1) * stride];
  if (i + 2 < n) v[2] = x[(i32)(i + 2) * stride];
  if (i + 3 < n) v[3] = x[(i32)(i + 3) * stride];
  return v;
}

// combine_row computes n consecutive results. The common operations and strides have loops of their
// own.
static KERNEL void combine_row(u32 op, f32 *y, const f32 *x, i32 xs, const f32 *z, i32 zs, u32 n) {
  if (xs == 1 && op == FIRST) MAP(y, n, x += step, LOAD(x + k))
  else if (xs == 1 && (u32)zs <= 1 && op <= DIVIDE) {
    v4 same = EVERY(*z);
#define ARITHMETIC(code, sign) case code: \
    if (zs) MAP(y, n, (x += step, z += step), LOAD(x + k) sign LOAD(z + k)) \
    else MAP(y, n, x += step, LOAD(x + k) sign same) \
    break;
    switch (op) { ARITHMETIC(ADD, +) ARITHMETIC(SUBTRACT, -) ARITHMETIC(TIMES, *) ARITHMETIC(DIVIDE, /) }
  } else ONCE for (u32 i = 0; i < n; i += 4) store(y + i, combined(op, some(x, xs, i, n), some(z, zs, i, n)), n - i);
}

typedef struct { u32 op, x, z, y, n[AXES]; i32 xs[AXES], zs[AXES]; Activation f; } Combine;
static KERNEL void combine(const Combine *o) {
  enum { RUN = 1024 }; // the activation is applied to about this many results at once, while they are in the cache
  check_walk(o->x, o->n, o->xs, 0), check_walk(o->z, o->n, o->zs, 0);
  u64 total = 1;
  for (int i = 0; i < AXES; i++) total = times(total, o->n[i]);
  f32 *y = into(o->y, total), *activated = y;
  i32 xs = o->xs[5], zs = o->zs[5];
  WALK(o->n) {
    const f32 *x = NUMBERS + o->x + AT(o->xs), *z = NUMBERS + o->z + AT(o->zs);
    for (u32 left = o->n[5], n; left; left -= n, x += xs * (i32)n, z += zs * (i32)n) {
      n = fewer(left, RUN);
      combine_row(o->op, y, x, xs, z, zs, n);
      if ((y += n) - activated >= RUN) activate_all(activated, y - activated, &o->f), activated = y;
    }
  }
  activate_all(activated, y - activated, &o->f);
}

typedef struct { u32 which, x, z, y, n[AXES]; i32 ws[AXES], xs[AXES], zs[AXES]; } Select;
static KERNEL void select(const Select *o) {
  check_walk(o->which, o->n, o->ws, 0), check_walk(o->x, o->n, o->xs, 0), check_walk(o->z, o->n, o->zs, 0);
  u64 total = 1;
  for (int i = 0; i < AXES; i++) total = times(total, o->n[i]);
  f32 *y = into(o->y, total);
  WALK(o->n) {
    const f32 *w = NUMBERS + o->which + AT(o->ws), *x = NUMBERS + o->x + AT(o->xs), *z = NUMBERS + o->z + AT(o->zs);
    ONCE for (u32 i = 0; i < o->n[5]; i++, w += o->ws[5], x += o->xs[5], z += o->zs[5]) *y++ = *w != 0 ? *x : *z;
  }
}

// softmax_row computes the softmax of n consecutive elements. It sums in four lanes, which are added
// at the end.
static KERNEL void softmax_row(f32 *y, const f32 *x, u32 n, u32 logs) {
  u32 full = (n - 1) & ~3u;
  v4 top = choose((m4){0, 1, 2, 3} < (i32)(n - full), LOAD(x + full), EVERY(-__builtin_inff())), last = top, sum = EVERY(0.f);
  ONCE for (u32 k = 0; k < full; k += 4) top = most(top, LOAD(x + k));
  top = most(top, __builtin_shufflevector(top, top, 2, 3, 0, 1));
  top = most(top, __builtin_shufflevector(top, top, 1, 0, 3, 2));
  ONCE for (u32 k = 0; k < n; k += 4) {
    v4 v = exponential((k < full ? LOAD(x + k) : last) - top);
    sum += v;
    if (!logs) store(y + k, v, n - k);
  }
  v4 whole = EVERY((sum[0] + sum[1]) + (sum[2] + sum[3])), by = logs ? logarithm(whole) : 1.f / whole;
  if (logs) MAP_ONCE(y, n, x += step, LOAD(x) - top - by)
  else MAP(y, n, , LOAD(y + k) * by)
}

// softmax_columns computes the softmax of up to four adjacent columns of n rows that are s elements
// apart.
static KERNEL void softmax_columns(f32 *y, const f32 *x, u32 n, u32 s, u32 columns, u32 logs) {
  v4 top = LOAD(x), sum = EVERY(0.f);
  ONCE for (u32 k = 1; k < n; k++) top = most(top, LOAD(x + k * s));
  ONCE for (u32 k = 0; k < n;) { // in runs, as in reduce
    v4 run = EVERY(0.f);
    ONCE for (u32 end = fewer(k + 64, n); k < end; k++) {
      v4 v = exponential(LOAD(x + k * s) - top);
      run += v;
      store(y + k * s, v, columns);
    }
    sum += run;
  }
  v4 by = logs ? logarithm(sum) : 1.f / sum;
  ONCE for (u32 k = 0; k < n; k++) store(y + k * s, logs ? LOAD(x + k * s) - top - by : LOAD(y + k * s) * by, columns);
}

typedef struct { u32 x, y, outer, n, inner, logs; } Softmax;
static KERNEL void softmax(const Softmax *o) {
  u64 total = times(times(o->outer, o->n), o->inner);
  const f32 *x = from(o->x, total);
  f32 *y = into(o->y, total);
  u32 n = o->n, s = o->inner;
  if (total) for (u32 i = 0; i < o->outer; i++, x += n * s, y += n * s) {
    if (s == 1) softmax_row(y, x, n, o->logs);
    else for (u32 j = 0; j < s; j += 4) softmax_columns(y + j, x + j, n, s, s - j, o->logs);
  }
}

enum { SUM, MEAN, LARGEST, SMALLEST, PRODUCT, WHERE_LARGEST, WHERE_SMALLEST, LAST_LARGEST, LAST_SMALLEST, REDUCTIONS };
static inline v4 taken(u32 op, v4 a, v4 v) {
  return op == LARGEST ? most(a, v) : op == SMALLEST ? least(a, v) : op == PRODUCT ? a * v : a + v;
}

// take_vectors combines n > 0 vectors that are s elements apart, in order.
static KERNEL v4 take_vectors(u32 op, const f32 *x, u32 n, u32 s) {
  v4 all = LOAD(x);
#define TAKE(op) { \
    ONCE for (; n > 4; n -= 4) FULLY for (int k = 0; k < 4; k++) all = taken(op, all, LOAD(x += s)); \
    ONCE while (--n) all = taken(op, all, LOAD(x += s)); \
    return all; \
  }
  if (op == LARGEST) TAKE(LARGEST)
  if (op == SMALLEST) TAKE(SMALLEST)
  if (op == PRODUCT) TAKE(PRODUCT)
  TAKE(SUM)
}

typedef struct { u32 op, x, y, outer, n, inner; Activation f; } Reduce;

static v4 place(u32 op, const f32 *x, u32 n, u32 step) { // returns the index of the maximum or minimum
  v4 best = LOAD(x), at = EVERY(0.f);
  for (u32 k = 1; k < n; k++) {
    v4 v = LOAD(x + (u64)k * step);
    m4 better = op == WHERE_LARGEST ? v > best : op == WHERE_SMALLEST ? v < best : op == LAST_LARGEST ? v >= best : v <= best;
    best = choose(better, v, best), at = choose(better, EVERY((f32)k), at);
  }
  return at;
}

// Long sums are computed in runs of 64, so that small terms are not lost when they are added to a
// large total.
static KERNEL void reduce(const Reduce *o) {
  u64 total = times(times(o->outer, o->n), o->inner);
  const f32 *x = from(o->x, total);
  f32 *y = into(o->y, times(o->outer, o->inner));
  u32 op = o->op, n = o->n, s = o->inner, adds = op == SUM || op == MEAN;
  if (!n || op >= REDUCTIONS) __builtin_trap();
  v4 begin = EVERY(op == PRODUCT ? 1.f : 0.f);
  for (u32 i = 0; i < o->outer; i++, x += (u64)n * s, y += s) for (u32 j = 0; j < s; j += 4) {
    const f32 *p = x + j;
    v4 all = begin;
    if (op >= WHERE_LARGEST) {
      all = place(op, p, n, s);
    } else if (s == 1 && n >= 4) { // four lanes, then the remaining elements
      u32 k = 4;
      all = LOAD(p);
      while (k + 4 <= n) {
        u32 run = adds ? fewer((n - k) / 4, 64) : (n - k) / 4;
        all = taken(op, all, take_vectors(op, p + k, run, 4)), k += 4 * run;
      }
      for (; k < n; k++) {
        v4 one = taken(op, all, EVERY(p[k]));
        all[0] = one[0];
      }
      v4 half = taken(op, all, (v4){all[2], all[3], 0, 0});
      all = taken(op, half, EVERY(half[1]));
    } else {
      for (u32 k = 0, run = adds ? 64 : n; k < n; k += run) {
        v4 part = take_vectors(op, p + k * s, fewer(n - k, run), s);
        all = k ? taken(op, all, part) : part;
      }
    }
    if (op == MEAN) all /= (f32)n;
    store(y + j, finish(all, &o->f), s - j);
  }
}

// pool_tap adds n channels of one pixel to y, or takes the maxima.
static KERNEL void pool_tap(f32 *y, const f32 *x, u32 n, u32 mean) {
  if (mean) MAP(y, n, x += step, LOAD(y + k) + LOAD(x + k))
  else MAP(y, n, x += step, most(LOAD(y + k), LOAD(x + k)))
}

typedef struct { u32 x, y, n, h, w, in, kh, kw, sh, sw, top, left, dh, dw, oh, ow, mean, padded; Activation f; } Pool;
static KERNEL void pool(const Pool *o) {
  const f32 *x = from(o->x, times(times(times(o->n, o->h), o->w), o->in));
  f32 *y = into(o->y, times(times(times(o->n, o->oh), o->ow), o->in));
  f32 whole = times(o->kh, o->kw);
  v4 none = EVERY(o->mean ? 0.f : -__builtin_inff());
  for (u32 i = 0; i < o->n; i++) for (u32 oy = 0; oy < o->oh; oy++) {
    f32 *line = y, *end = y;
    MAP(end, o->ow * o->in, , none)
    for (u32 ox = 0; ox < o->ow; ox++, y += o->in) {
      u32 count = 0;
      for (u32 ky = 0; ky < o->kh; ky++) {
        u32 iy = oy * o->sh + ky * o->dh - o->top;
        if (iy < o->h) for (u32 kx = 0; kx < o->kw; kx++) {
          u32 ix = ox * o->sw + kx * o->dw - o->left;
          if (ix < o->w) pool_tap(y, x + ((i * o->h + iy) * o->w + ix) * o->in, o->in, o->mean), count++;
        }
      }
      f32 divisor = o->padded ? whole : (f32)count;
      if (o->mean) combine_row(DIVIDE, y, y, 1, &divisor, 0, o->in);
    }
    activate_all(line, y - line, &o->f);
  }
}

// Each of the m output elements along an axis is a weighted sum of input elements. The table holds
// their indices and weights.
typedef struct { u32 x, y, table, outer, n, inner, m, each; Activation f; } Resample;
static KERNEL void resample(const Resample *o) {
  const f32 *x = from(o->x, times(times(o->outer, o->n), o->inner)), *table = from(o->table, times(times(o->m, o->each), 2));
  f32 *y = into(o->y, times(times(o->outer, o->m), o->inner));
  u32 s = o->inner;
  for (u32 i = 0; i < o->outer; i++, x += (u64)o->n * s) for (u32 k = 0; k < o->m; k++, y += s) {
    const f32 *t = table + 2 * k * o->each;
    for (u32 e = 0; e < o->each; e++) if (!(t[2 * e] >= 0 && t[2 * e] < o->n)) __builtin_trap();
    for (u32 j = 0; j < s; j += 4) {
      v4 a = LOAD(x + (u64)(u32)t[0] * s + j);
      if (o->each > 1) a *= t[1];
      for (u32 e = 1; e < o->each; e++) a += LOAD(x + (u64)(u32)t[2 * e] * s + j) * t[2 * e + 1];
      store(y + j, finish(a, &o->f), s - j);
    }
  }
}
