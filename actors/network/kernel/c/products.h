// Matrix products and convolutions. Every output is summed in a fixed order: by kernel tap, then by
// channel. Weights are stored in panels of eight output channels, and the sums for four pixels and
// one panel are accumulated in registers.
enum { ROWS = 4, PANEL = 8, TERMS = 1 << 15, CACHED = 1 << 16, AT_ONCE = 48 };

static v4 packed[ROWS * TERMS];      // inputs of four pixels, interleaved, each splatted to a vector
static const f32 *under[ROWS * TERMS]; // the input pixel under each tap of the kernel
static f32 zeroes[TERMS + SLACK];    // the padding outside the image

// put stores one panel for four pixels, or fewer at an edge.
static inline __attribute__((always_inline)) void put(v4 (*sum)[2], const Activation *f, f32 *to, u32 stride, u32 rows, u32 n) {
  if (rows >= ROWS && n >= PANEL && f->code <= CLIP) { // the common case
    if (f->code == CLIP) {
      v4 low = EVERY(f->a), high = EVERY(f->b);
      FULLY for (int r = 0; r < ROWS; r++) sum[r][0] = least(most(sum[r][0], low), high), sum[r][1] = least(most(sum[r][1], low), high);
    }
    FULLY for (int r = 0; r < ROWS; r++, to += stride) STORE(to, sum[r][0]), STORE(to + 4, sum[r][1]);
    return;
  }
  FULLY for (u32 r = 0; r < ROWS; r++) if (r < rows) {
    store(to + r * stride, finish(sum[r][0], f), n);
    if (n > 4) store(to + r * stride + 4, finish(sum[r][1], f), n - 4);
  }
}

void sum_terms(const v4 *x, const f32 *w, u32 terms, const f32 *bias, f32 *to, u32 stride); // in tile.S

static inline void tile(const v4 *x, u32 terms, const f32 *w, const f32 *bias, f32 *to, u32 stride, u32 rows, u32 n) {
  if (rows >= ROWS && n >= PANEL) {
    sum_terms(x, w, terms, bias, to, stride * 4);
    return;
  }
  f32 all[ROWS * PANEL];
  sum_terms(x, w, terms, bias, all, PANEL * 4);
  for (u32 r = 0; r < ROWS && r < rows; r++) for (u32 i = 0; i < PANEL && i < n; i++) to[r * stride + i] = all[r * PANEL + i];
}

// pack copies the inputs under all taps for four pixels into the layout of packed.
static KERNEL v4 *pack(v4 *to, const f32 **x, u32 taps, u32 channels) {
  for (u32 t = 0; t < taps; t++, x += ROWS) {
    const f32 *a = x[0], *b = x[1], *c = x[2], *d = x[3];
    u32 i = 0; // four at a time, the last first, so that wazero needs only one bounds check
    ONCE for (; i + 4 <= channels; i += 4, to += 4 * ROWS) FULLY for (int k = 3; k >= 0; k--)
      to[4 * k + 3] = EVERY(d[i + k]), to[4 * k + 2] = EVERY(c[i + k]), to[4 * k + 1] = EVERY(b[i + k]), to[4 * k] = EVERY(a[i + k]);
    ONCE for (; i < channels; i++, to += ROWS) to[0] = EVERY(a[i]), to[1] = EVERY(b[i]), to[2] = EVERY(c[i]), to[3] = EVERY(d[i]);
  }
  return to;
}

typedef struct {
  u32 x, weights, bias, y, n, h, w, in, kh, kw, sh, sw, top, left, dh, dw, oh, ow, out, groups, deep;
  Activation f;
} Convolve;

// Depthwise convolution, in which each channel has its own kernel. A band of rows is copied with
// its padding, eight channels at a time, so that every load is at a constant offset from the
// previous one.
static f32 band[1 << 15];
static inline __attribute__((always_inline)) void
deep_tile(u32 kw, u32 sw, u32 dw, const Convolve *o, const f32 *x, u32 line, const f32 *w, const f32 *bias, f32 *to, u32 rows, u32 n) {
  u32 wide = (o->in + 3) & ~3u;
  for (u32 c = 0; c < PANEL && c < n; c += 4) {
    const f32 *p = x + c, *k = w + c;
    v4 sum[ROWS], b = LOAD(bias + c);
    FULLY for (int r = 0; r < ROWS; r++) sum[r] = b;
    for (u32 ky = 0; ky < o->kh; ky++, p += line * o->dh, k += kw * wide)
      for (u32 kx = 0; kx < kw; kx++) {
        v4 weights = LOAD(k + kx * wide);
        FULLY for (u32 r = 0; r < ROWS; r++) sum[r] += weights * LOAD(p + (r * sw + kx * dw) * PANEL);
      }
    f32 *y = to + c;
    if (rows >= ROWS && n - c >= 4) FULLY for (int r = 0; r < ROWS; r++, y += o->out) STORE(y, sum[r]);
    else FULLY for (u32 r = 0; r < ROWS; r++, y += o->out) if (r < rows) store(y, sum[r], n - c);
  }
}
// Specialised versions for the common kernel widths and strides.
#define DEEP(name, kw, sw, dw) \
  static KERNEL void name(const Convolve *o, const f32 *x, u32 line, const f32 *w, const f32 *bias, f32 *to, u32 rows, u32 n) { \
    deep_tile(kw, sw, dw, o, x, line, w, bias, to, rows, n); \
  }
DEEP(deep_three, 3, 1, 1)
DEEP(deep_five, 5, 1, 1)
DEEP(deep_three_by_two, 3, 2, 1)
DEEP(deep_five_by_two, 5, 2, 1)
DEEP(deep_any, o->kw, o->sw, o->dw)

static KERNEL void convolve_deep(const Convolve *o, const f32 *x, const f32 *w, const f32 *bias, f32 *y) {
  u64 wide = times(((o->ow + 3) & ~3u) - 1, o->sw) + times(o->kw - 1, o->dw) + 1, reach = times(o->kh - 1, o->dh) + 1;
  u32 room = sizeof band / sizeof *band / PANEL;
  if (times(wide, reach) > room || !o->sh || o->out != o->in) __builtin_trap();
  u32 lines = (room / wide - reach) / o->sh + 1; // output rows per band
  u32 usual = o->kw < 16 && o->sw < 16 && o->dw < 16 ? o->kw << 8 | o->sw << 4 | o->dw : 0;
  for (u32 i = 0; i < o->n; i++) for (u32 oy = 0; oy < o->oh; oy += lines) for (u32 c = 0; c < o->in; c += PANEL) {
    u32 count = o->oh - oy < lines ? o->oh - oy : lines;
    f32 *to = band;
    for (u32 r = 0; r < (count - 1) * o->sh + reach; r++) {
      u32 iy = oy * o->sh + r - o->top, q = 0, end = iy < o->h ? o->left + o->w : 0;
      const f32 *line = x + (u64)(i * o->h + (iy < o->h ? iy : 0)) * o->w * o->in + c;
      v4 none = EVERY(0.f);
      if (end > wide) end = wide;
      for (; q < o->left && q < wide; q++, to += PANEL) STORE(to, none), STORE(to + 4, none);
      for (; q < end; q++, to += PANEL, line += o->in) STORE(to, LOAD(line)), STORE(to + 4, LOAD(line + 4));
      for (; q < wide; q++, to += PANEL) STORE(to, none), STORE(to + 4, none);
    }
    for (u32 r = 0; r < count; r++) {
      f32 *out = y + (u64)(i * o->oh + oy + r) * o->ow * o->out + c;
      const f32 *b = band + r * o->sh * wide * PANEL;
      for (u32 ox = 0; ox < o->ow; ox += ROWS, b += ROWS * PANEL * o->sw, out += ROWS * o->out) {
        u32 line = wide * PANEL, rows = o->ow - ox, n = o->in - c;
        if (usual == 0x311) deep_three(o, b, line, w + c, bias + c, out, rows, n);
        else if (usual == 0x511) deep_five(o, b, line, w + c, bias + c, out, rows, n);
        else if (usual == 0x321) deep_three_by_two(o, b, line, w + c, bias + c, out, rows, n);
        else if (usual == 0x521) deep_five_by_two(o, b, line, w + c, bias + c, out, rows, n);
        else deep_any(o, b, line, w + c, bias + c, out, rows, n);
      }
    }
    if (c + PANEL >= o->in) activate_all(y + (u64)(i * o->oh + oy) * o->ow * o->out, (u64)count * o->ow * o->out, &o->f);
  }
}

// Quantised products. Two adjacent channels are packed into one word, and the sums are 32-bit
// integers.
typedef short w8 __attribute__((vector_size(16)));
typedef struct {
  Convolve c; // the biases are integers
  // if scaled is set, each sum is multiplied by its channel's scale, rounded, shifted and clamped
  u32 zero, scaled, scales;
  f32 shift, low, high;
} Whole;

static KERNEL v4 *pack_whole(v4 *to, const f32 **x, u32 taps, u32 channels, f32 zero) {
  // channels read past the end have a weight of zero
  for (u32 t = 0; t < taps; t++, x += ROWS) for (u32 i = 0; i < channels; i += 4) {
    u32 two = i + 2 < channels;
    for (u32 r = 0; r < ROWS; r++) {
      m4 n = __builtin_convertvector(LOAD(x[r] + i) - zero, m4), p = (m4)__builtin_wasm_narrow_s_i16x8_i32x4(n, n);
      to[r] = (v4)(m4){p[0], p[0], p[0], p[0]};
      if (two) to[ROWS + r] = (v4)(m4){p[1], p[1], p[1], p[1]};
    }
    to += two ? 2 * ROWS : ROWS;
  }
  return to;
}

static void tile_whole(const v4 *x, u32 terms, const f32 *w, const f32 *bias, const Whole *o, const f32 *scales, f32 *to, u32 rows, u32 n) {
  m4 sum[ROWS][2], b0 = (m4)LOAD(bias), b1 = (m4)LOAD(bias + 4);
  FULLY for (int r = 0; r < ROWS; r++) sum[r][0] = b0, sum[r][1] = b1;
  for (; terms; terms--, w += PANEL, x += ROWS) {
    w8 w0 = (w8)LOAD(w), w1 = (w8)LOAD(w + 4);
    FULLY for (int r = 0; r < ROWS; r++)
      sum[r][0] += __builtin_wasm_dot_s_i32x4_i16x8((w8)x[r], w0), sum[r][1] += __builtin_wasm_dot_s_i32x4_i16x8((w8)x[r], w1);
  }
  v4 y[ROWS][2];
  FULLY for (int r = 0; r < ROWS; r++) FULLY for (int h = 0; h < 2; h++) {
    y[r][h] = __builtin_convertvector(sum[r][h], v4);
    if (o->scaled) {
      v4 whole = __builtin_wasm_nearest_f32x4(y[r][h] * LOAD(scales + 4 * h)) + o->shift;
      y[r][h] = least(most(whole, EVERY(o->low)), EVERY(o->high));
    }
  }
  put(y, &o->c.f, to, o->c.out, rows, n);
}

// convolve_any implements both float32 and quantised convolution. For float32, q is null.
static inline __attribute__((always_inline)) void convolve_any(const Convolve *o, const Whole *q) {
  if (!o->groups || o->in % o->groups || o->out % o->groups) __builtin_trap();
  u32 taps = times(o->kh, o->kw), each = o->in / o->groups, out = o->out / o->groups, panels = (out + PANEL - 1) / PANEL;
  u64 terms = times(taps, each), pixels = times(times(o->n, o->oh), o->ow);
  if (!terms || terms > TERMS || !pixels) __builtin_trap();
  const f32 *x = from(o->x, times(times(times(o->n, o->h), o->w), o->in));
  f32 *y = into(o->y, times(pixels, o->out));
  if (!q && o->deep) {
    u32 wide = (o->in + 3) & ~3u;
    convolve_deep(o, x, from(o->weights, times(taps, wide)), from(o->bias, wide), y);
    return;
  }
  f32 zero = 0;
  const f32 *scales = 0;
  if (q) {
    terms = taps * ((each + 1) / 2);
    zero = *from(q->zero, 1);
    if (q->scaled) scales = from(q->scales, o->groups * panels * PANEL);
    for (u32 i = 0; i < each; i++) zeroes[i] = zero; // reset at the end of this step
  }
  const f32 *w = from(o->weights, times(times(o->groups * panels, PANEL), terms)), *bias = from(o->bias, o->groups * panels * PANEL);
  u32 block = AT_ONCE;
  while (block > ROWS && block * terms > CACHED) block -= ROWS;
  for (u32 start = 0; start < pixels; start += block) {
    u32 count = pixels - start < block ? pixels - start : block;
    for (u32 i = 0; i < (count + ROWS - 1) / ROWS * ROWS; i++) {
      u32 pixel = start + (i < count ? i : 0), ox = pixel % o->ow, rest = pixel / o->ow, oy = rest % o->oh, image = rest / o->oh;
      const f32 **u = under + i / ROWS * ROWS * taps + i % ROWS;
      for (u32 ky = 0; ky < o->kh; ky++) {
        u32 iy = oy * o->sh + ky * o->dh - o->top;
        for (u32 kx = 0; kx < o->kw; kx++, u += ROWS) {
          u32 ix = ox * o->sw + kx * o->dw - o->left;
          *u = iy < o->h && ix < o->w ? x + ((u64)(image * o->h + iy) * o->w + ix) * o->in : zeroes;
        }
      }
    }
    for (u32 g = 0; g < o->groups; g++) {
      v4 *end = packed;
      for (u32 i = 0; i < count; i += ROWS) end = q ? pack_whole(end, under + i * taps, taps, each, zero) : pack(end, under + i * taps, taps, each);
      for (u32 p = 0; p < panels; p++) {
        u32 at = g * panels + p;
        for (u32 i = 0; i < count; i += ROWS) {
          const f32 *weights = w + at * PANEL * terms, *b = bias + at * PANEL;
          f32 *to = y + (u64)(start + i) * o->out + g * out + p * PANEL;
          if (q) tile_whole(packed + i * terms, terms, weights, b, q, scales + at * PANEL, to, count - i, out - p * PANEL);
          else tile(packed + i * terms, terms, weights, b, to, o->out, count - i, out - p * PANEL);
        }
      }
      if (g + 1 < o->groups) for (u32 i = 0; i < (count + ROWS - 1) / ROWS * ROWS * taps; i++) if (under[i] != zeroes) under[i] += each;
    }
    if (!q) activate_all(y + (u64)start * o->out, (u64)count * o->out, &o->f);
  }
  if (q) for (u32 i = 0; i < each; i++) zeroes[i] = 0;
}
static KERNEL void convolve(const Convolve *o) { convolve_any(o, 0); }
static KERNEL void convolve_whole(const Whole *o) { convolve_any(&o->c, o); }

// z is not constant, so it is packed into panels first
typedef struct { u32 x, z, y, panels, batch, m, k, n, xs, zs; Activation f; } Multiply;
static KERNEL void multiply(const Multiply *o) {
  u32 panels = (o->n + PANEL - 1) / PANEL;
  u64 xn = times(o->m, o->k), zn = times(o->k, o->n), yn = times(o->m, o->n);
  if (!o->k || o->k > TERMS || !o->batch) __builtin_trap();
  const f32 *x = from(o->x, xn + times(o->batch - 1, o->xs)), *z = from(o->z, zn + times(o->batch - 1, o->zs));
  f32 *y = into(o->y, times(o->batch, yn)), *w = into(o->panels, times(times(panels, PANEL), o->k));
  for (u32 i = 0; i < o->batch; i++, x += o->xs, z += o->zs, y += yn) {
    f32 *to = w;
    if (!i || o->zs) for (u32 p = 0; p < panels; p++) for (u32 k = 0; k < o->k; k++) for (u32 j = 0; j < PANEL; j++)
      *to++ = p * PANEL + j < o->n ? z[k * o->n + p * PANEL + j] : 0;
    for (u32 r = 0; r < o->m; r += ROWS) {
      for (u32 j = 0; j < ROWS; j++) under[j] = x + (u64)(r + j < o->m ? r + j : r) * o->k;
      pack(packed, under, 1, o->k);
      for (u32 p = 0; p < panels; p++)
        tile(packed, o->k, w + p * PANEL * o->k, zeroes, y + (u64)r * o->n + p * PANEL, o->n, o->m - r, o->n - p * PANEL);
    }
    activate_all(y, yn, &o->f);
  }
}
