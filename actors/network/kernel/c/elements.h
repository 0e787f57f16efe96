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
    if (xs == 1 && ys == 1) __builtin_memcpy(y, x, n * 4);
    else ONCE for (u32 i = 0; i < n; i++, x += xs, y += ys) *y = *x;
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
  case LEAST: return least(x, z);
  case MOST: return most(x, z);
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

typedef struct { u32 op, x, z, y, n[AXES]; i32 xs[AXES], zs[AXES]; Activation f; } Combine;
static KERNEL void combine(const Combine *o) {
  check_walk(o->x, o->n, o->xs, 0), check_walk(o->z, o->n, o->zs, 0);
  u64 total = 1;
  for (int i = 0; i < AXES; i++) total = times(total, o->n[i]);
  f32 *y = into(o->y, total);
  u32 n = o->n[5], quick = o->f.code <= CLIP && o->op <= TIMES && o->xs[5] == 1 && (u32)o->zs[5] <= 1;
  v4 low = EVERY(o->f.code ? o->f.a : -__builtin_inff()), high = EVERY(o->f.code ? o->f.b : __builtin_inff());
  WALK(o->n) {
    const f32 *x = NUMBERS + o->x + AT(o->xs), *z = NUMBERS + o->z + AT(o->zs);
    u32 i = 0;
    if (quick) {
#define QUICK(op) ONCE for (; i + 4 <= n; i += 4) STORE(y + i, least(most(LOAD(x + i) op (o->zs[5] ? LOAD(z + i) : EVERY(*z)), low), high));
      if (o->op == ADD) QUICK(+) else if (o->op == TIMES) QUICK(*) else QUICK(-)
    }
    ONCE for (; i < n; i += 4) store(y + i, finish(combined(o->op, some(x, o->xs[5], i, n), some(z, o->zs[5], i, n)), &o->f), n - i);
    y += n;
  }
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

typedef struct { u32 x, y, outer, n, inner, logs; } Softmax; // sums in four lanes, which are added at the end
static KERNEL void softmax(const Softmax *o) {
  u64 total = times(times(o->outer, o->n), o->inner);
  const f32 *all = from(o->x, total);
  f32 *to = into(o->y, total);
  u32 n = o->n, s = o->inner;
  if (total) for (u32 i = 0; i < o->outer; i++) for (u32 j = 0; j < s; j++) {
    const f32 *x = all + (u64)i * n * s + j;
    f32 *y = to + (u64)i * n * s + j, top = x[0];
    for (u32 k = 1; k < n; k++) if (x[k * s] > top) top = x[k * s];
    v4 sum = EVERY(0.f);
    for (u32 k = 0; k < n; k += 4) {
      v4 v = exponential(some(x, s, k, n) - top);
      for (u32 l = 0; l < 4; l++) if (k + l >= n) v[l] = 0;
      sum += v;
      if (!o->logs) for (u32 l = 0; l < 4 && k + l < n; l++) y[(k + l) * s] = v[l];
    }
    f32 whole = (sum[0] + sum[1]) + (sum[2] + sum[3]), down = o->logs ? top + logarithm(EVERY(whole))[0] : 1 / whole;
    if (o->logs) for (u32 k = 0; k < n; k++) y[k * s] = x[k * s] - down;
    else for (u32 k = 0; k < n; k++) y[k * s] *= down;
  }
}

enum { SUM, MEAN, LARGEST, SMALLEST, PRODUCT, WHERE_LARGEST, WHERE_SMALLEST, LAST_LARGEST, LAST_SMALLEST, REDUCTIONS };
static inline v4 taken(u32 op, v4 a, v4 v) {
  return op == LARGEST ? most(a, v) : op == SMALLEST ? least(a, v) : op == PRODUCT ? a * v : a + v;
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
        v4 run = LOAD(p + k);
        u32 end = adds && n - k > 256 ? k + 256 : n;
        for (k += 4; k + 4 <= end; k += 4) run = taken(op, run, LOAD(p + k));
        all = taken(op, all, run);
      }
      for (; k < n; k++) {
        v4 one = taken(op, all, EVERY(p[k]));
        all[0] = one[0];
      }
      v4 half = taken(op, all, (v4){all[2], all[3], 0, 0});
      all = taken(op, half, EVERY(half[1]));
    } else {
      for (u32 k = 0; k < n;) {
        v4 run = LOAD(p + (u64)k * s);
        u32 end = adds && n - k > 64 ? k + 64 : n, first = !k;
        for (k++; k < end; k++) run = taken(op, run, LOAD(p + (u64)k * s));
        all = first ? run : taken(op, all, run);
      }
    }
    if (op == MEAN) all /= (f32)n;
    store(y + j, finish(all, &o->f), s - j);
  }
}

typedef struct { u32 x, y, n, h, w, in, kh, kw, sh, sw, top, left, dh, dw, oh, ow, mean, padded; Activation f; } Pool;
static KERNEL void pool(const Pool *o) {
  const f32 *x = from(o->x, times(times(times(o->n, o->h), o->w), o->in));
  f32 *y = into(o->y, times(times(times(o->n, o->oh), o->ow), o->in));
  f32 whole = times(o->kh, o->kw);
  for (u32 i = 0; i < o->n; i++) for (u32 oy = 0; oy < o->oh; oy++) for (u32 ox = 0; ox < o->ow; ox++, y += o->in) for (u32 c = 0; c < o->in; c += 4) {
    v4 a = EVERY(o->mean ? 0.f : -__builtin_inff());
    u32 count = 0;
    for (u32 ky = 0; ky < o->kh; ky++) {
      u32 iy = oy * o->sh + ky * o->dh - o->top;
      if (iy < o->h) for (u32 kx = 0; kx < o->kw; kx++) {
        u32 ix = ox * o->sw + kx * o->dw - o->left;
        if (ix >= o->w) continue;
        v4 v = LOAD(x + ((u64)(i * o->h + iy) * o->w + ix) * o->in + c);
        a = o->mean ? a + v : most(a, v);
        count++;
      }
    }
    if (o->mean) a /= o->padded ? whole : (f32)count;
    store(y + c, finish(a, &o->f), o->in - c);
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
