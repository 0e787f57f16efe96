// Depthwise convolution, in which each channel has its own kernel. A band of rows is copied with
// its padding, eight channels at a time, so that every load is at a constant offset from the
// previous one.
static f32 band[1 << 15];
static INLINE void
deep_tile(u32 kw, u32 sw, u32 dw, const Convolve *o, const f32 *x, u32 line, const f32 *w, const f32 *bias, f32 *to, u32 rows, u32 n) {
  u32 wide = (o->in + 3) & ~3u;
  for (u32 c = 0; c < PANEL && c < n; c += 4) {
    const f32 *p = x + c, *k = w + c;
    v4 sum[ROWS];
    FULLY for (int r = 0; r < ROWS; r++) sum[r] = EVERY(0.f);
    for (u32 ky = 0; ky < o->kh; ky++, p += line * o->dh, k += kw * wide)
      for (u32 kx = 0; kx < kw; kx++) {
        v4 weights = LOAD(k + kx * wide);
        FULLY for (u32 r = 0; r < ROWS; r++) sum[r] += weights * LOAD(p + (r * sw + kx * dw) * PANEL);
      }
    FULLY for (int r = 0; r < ROWS; r++) sum[r] += LOAD(bias + c);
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
