// Depthwise convolution, in which each channel has its own kernel. A band of rows is copied with
// its padding, eight channels at a time, so that every load is at a constant offset from the
// previous one.
enum { BAND_ROWS = 16 };

// deep_row computes n <= 4 channels of one output row, four pixels at a time. The rows of x that
// the kernel covers are line words apart.
static INLINE void deep_row(u32 kw, u32 sw, u32 dw, const Convolve *o, const f32 *x, u32 line, const f32 *w, const f32 *bias, f32 *y, u32 n) {
  u32 wide = round_up(o->in, 4), out = o->out, kh = o->kh;
  v4 b = LOAD(bias);
  ONCE for (i32 left = o->ow; left > 0; left -= ROWS, x += ROWS * PANEL * sw) {
    v4 sum[ROWS] = {0};
    const f32 *p = x, *k = w;
    u32 rows = kh;
    ONCE do {
      // The highest offset comes first, so that wazero needs only one bounds check.
      for (u32 kx = kw; kx-- > 0;) {
        v4 weights = LOAD(k + kx * wide);
        FULLY for (u32 r = ROWS; r-- > 0;) sum[r] += weights * LOAD(p + (r * sw + kx * dw) * PANEL);
      }
      p += line, k += kw * wide;
    } while (--rows);
    FULLY for (i32 r = 0; r < ROWS; r++) sum[r] += b;
    if (left >= ROWS && n >= 4) FULLY for (i32 r = 0; r < ROWS; r++, y += out) STORE(y, sum[r]);
    else FULLY for (i32 r = 0; r < ROWS; r++, y += out) if (r < left) store(y, sum[r], n);
  }
}

// Specialised versions for the common kernel widths and strides.
#define DEEP(name, kw, sw, dw) \
  static KERNEL void name(const Convolve *o, const f32 *x, u32 line, const f32 *w, const f32 *bias, f32 *y, u32 n) { \
    deep_row(kw, sw, dw, o, x, line, w, bias, y, n); \
  }
DEEP(deep_three, 3, 1, 1)
DEEP(deep_five, 5, 1, 1)
DEEP(deep_three_by_two, 3, 2, 1)
DEEP(deep_five_by_two, 5, 2, 1)
DEEP(deep_any, o->kw, o->sw, o->dw)

// fill_band_row writes wide pixels of eight channels: zeros for the padding on the left, up to n
// pixels of x that are stride words apart, and zeros again.
static KERNEL void fill_band_row(f32 *to, u32 wide, u32 left, const f32 *x, u32 n, u32 stride) {
  const f32 *start = to + fewer(left, wide) * PANEL, *stop = to + fewer(left + n, wide) * PANEL, *end = to + wide * PANEL;
  ONCE for (; to < start; to += PANEL) STORE(to + 4, EVERY(0.f)), STORE(to, EVERY(0.f));
  ONCE for (; to < stop; to += PANEL, x += stride) STORE(to + 4, LOAD(x + 4)), STORE(to, LOAD(x));
  ONCE for (; to < end; to += PANEL) STORE(to + 4, EVERY(0.f)), STORE(to, EVERY(0.f));
}

static KERNEL void convolve_deep(const Convolve *o, const f32 *x, const f32 *w, const f32 *bias, f32 *y) {
  u64 width = times(round_up(o->ow, ROWS) - 1, o->sw) + times(o->kw - 1, o->dw) + 1, height = times(o->kh - 1, o->dh) + 1;
  if (times(width, height) > BAND / PANEL || !o->sh || !o->kh || o->out != o->in) __builtin_trap();
  // A band has few rows, so that its input and output stay in the cache for the next channels.
  u32 wide = width, reach = height, lines = fewer((BAND / PANEL / wide - reach) / o->sh + 1, divide_up(BAND_ROWS, o->sh));
  u32 usual = o->kw < 16 && o->sw < 16 && o->dw < 16 ? o->kw << 8 | o->sw << 4 | o->dw : 0, line = wide * PANEL * o->dh;
  for (u32 i = 0; i < o->n; i++) for (u32 oy = 0; oy < o->oh; oy += lines) {
    u32 count = fewer(o->oh - oy, lines);
    for (u32 c = 0; c < o->in; c += 4) {
      if (c % PANEL == 0) for (u32 r = 0; r < (count - 1) * o->sh + reach; r++) {
        u32 iy = oy * o->sh + r - o->top;
        fill_band_row(TEMPORARY->band + r * wide * PANEL, wide, o->left, x + (i * o->h + iy) * o->w * o->in + c, iy < o->h ? o->w : 0, o->in);
      }
      for (u32 r = 0, n = o->in - c; r < count; r++) {
        const f32 *b = TEMPORARY->band + r * o->sh * wide * PANEL + c % PANEL;
        f32 *to = y + r * o->ow * o->out + c;
        if (usual == 0x311) deep_three(o, b, line, w + c, bias + c, to, n);
        else if (usual == 0x511) deep_five(o, b, line, w + c, bias + c, to, n);
        else if (usual == 0x321) deep_three_by_two(o, b, line, w + c, bias + c, to, n);
        else if (usual == 0x521) deep_five_by_two(o, b, line, w + c, bias + c, to, n);
        else deep_any(o, b, line, w + c, bias + c, to, n);
      }
    }
    activate_all(y, count * o->ow * o->out, &o->f);
    y += count * o->ow * o->out;
  }
  CLEAR(band);
}
