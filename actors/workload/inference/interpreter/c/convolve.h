// Convolutions of float32 and of quantised images, whose channels are innermost.

static inline u64 input_pixels(const Convolve *o) { return times(times(o->n, o->h), o->w); }
static inline u64 output_pixels(const Convolve *o) { return times(times(o->n, o->oh), o->ow); }

static inline void check_groups(const Convolve *o) {
  if (!o->groups || o->in % o->groups || o->out % o->groups || !o->out || !output_pixels(o)) __builtin_trap();
}

// convolve_groups computes one product for each group of channels. A pixel of x has the given
// number of words per group.
static KERNEL void convolve_groups(const Convolve *o, const f32 *x, u32 words, const Requantization *to) {
  u64 terms = times(times(o->kh, o->kw), words), rows = output_pixels(o);
  if (!terms || terms > TERMS) __builtin_trap();
  u32 columns = o->out / o->groups, wide = round_up(columns, PANEL);
  u64 all = times(o->groups, wide);
  int pointwise = terms == words && o->sh == 1 && o->sw == 1 && !o->top && !o->left && o->oh == o->h && o->ow == o->w;
  Product p = {
    .x = x, .w = from(o->weights, times(all, terms)), .bias = from(o->bias, all), .y = into(o->y, times(rows, o->out)),
    .rows = rows, .terms = terms, .columns = columns, .xs = o->groups * words, .ys = o->out,
    .f = &o->f, .window = pointwise ? 0 : o, .to = to, .scales = to && to->scaled ? from(to->scales, all) : ZEROES,
  };
  for (u32 g = 0; g < o->groups; g++, p.x += words, p.w += wide * terms, p.bias += wide, p.scales += wide, p.y += columns) multiply_blocks(&p);
  CLEAR(product);
}

static KERNEL void convolve(const Convolve *o) {
  check_groups(o);
  const f32 *x = from(o->x, times(input_pixels(o), o->in));
  if (!o->deep) return convolve_groups(o, x, o->in / o->groups, 0);
  u32 wide = round_up(o->in, 4);
  convolve_deep(o, x, from(o->weights, times(times(o->kh, o->kw), wide)), from(o->bias, wide), into(o->y, times(output_pixels(o), o->out)));
}

// to_pairs stores the differences of n quantised values from their zero point as 16-bit integers.
// NaN counts as the zero point. The function may read and write up to seven more values.
static KERNEL void to_pairs(f32 *to, const f32 *x, u32 n, f32 zero) {
  // The sum of 3 * 2^22 and a small integer has that integer in its low bits.
  v4 shift = EVERY(12582912.f - zero);
  ONCE for (u32 i = divide_up(n, 8); i; i--, x += 8, to += 4) {
    v4 b = LOAD(x + 4), a = LOAD(x);
    m4 low = ((m4)(a + shift) - 0x4b400000) & (a == a), high = ((m4)(b + shift) - 0x4b400000) & (b == b);
    STORE(to, (v4)__builtin_wasm_narrow_s_i16x8_i32x4(low, high));
  }
}

// The input is first converted to pairs of adjacent channels. If a group has an odd number of
// channels, the weight of the last pair's second half is zero. The biases are integers.
typedef struct { Convolve c; u32 zero; Requantization to; u32 pairs; } Whole;
static KERNEL void convolve_whole(const Whole *q) {
  const Convolve *o = &q->c;
  check_groups(o);
  u32 each = o->in / o->groups, words = divide_up(each, 2);
  u64 runs = times(input_pixels(o), o->groups);
  const f32 *x = from(o->x, times(runs, each)), zero = *from(q->zero, 1);
  f32 *pairs = into(q->pairs, times(runs, words) + 4);
  if (each % 2 == 0) to_pairs(pairs, x, runs * each, zero);
  else for (u32 i = 0; i < runs; i++) to_pairs(pairs + i * words, x + i * each, each, zero);
  convolve_groups(o, pairs, words, &q->to);
}
