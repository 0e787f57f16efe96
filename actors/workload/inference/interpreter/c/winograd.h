// Convolution with a 3x3 kernel and a stride of 1 by Winograd's minimal filtering. A tile of m x m
// output pixels needs (m + 2)^2 multiplications per pair of channels instead of 9 m^2. The input
// under the tile and the kernel are transformed into values at (m + 2)^2 points, each point is one
// matrix product over the channels, and the products are transformed back.
//
// Along one axis, the points are 0, 1, -1 and infinity for m = 2, and 0, A, -A, B, -B and infinity
// for m = 4. With A B = 1 the rounding errors are smaller than with 1 and 2.
#define POINT_A 0.70710678f
#define POINT_B 1.41421356f
enum { SKEW = 16 }; // words added to the stride between points, so that they fall into different cache sets
typedef enum { OF_KERNEL, OF_INPUT, OF_SUMS } Transform;

// transform_line applies a transform along one axis.
static INLINE void transform_line(Transform kind, u32 m, const v4 *x, v4 *y) {
  if (m == 2 && kind == OF_KERNEL) {
    y[0] = x[0], y[1] = (x[0] + x[2] + x[1]) * 0.5f, y[2] = (x[0] + x[2] - x[1]) * 0.5f, y[3] = x[2];
  } else if (m == 2 && kind == OF_INPUT) {
    y[0] = x[0] - x[2], y[1] = x[1] + x[2], y[2] = x[2] - x[1], y[3] = x[3] - x[1];
  } else if (m == 2) {
    y[0] = x[0] + (x[1] + x[2]), y[1] = x[1] - x[2] + x[3];
  } else if (kind == OF_KERNEL) {
    v4 even_a = x[0] + x[2] * 0.5f, odd_a = x[1] * POINT_A, even_b = x[0] + x[2] * 2.f, odd_b = x[1] * POINT_B;
    y[0] = x[0], y[5] = x[2];
    y[1] = (even_a + odd_a) * (-2 / 3.f), y[2] = (even_a - odd_a) * (-2 / 3.f);
    y[3] = (even_b + odd_b) * (1 / 6.f), y[4] = (even_b - odd_b) * (1 / 6.f);
  } else if (kind == OF_INPUT) {
    v4 even_a = x[4] - x[2] * 2.f, odd_a = x[3] * POINT_A - x[1] * POINT_B, even_b = x[4] - x[2] * 0.5f, odd_b = x[3] * POINT_B - x[1] * POINT_A;
    y[0] = x[0] + x[4] - x[2] * 2.5f, y[5] = x[1] + x[5] - x[3] * 2.5f;
    y[1] = even_a + odd_a, y[2] = even_a - odd_a, y[3] = even_b + odd_b, y[4] = even_b - odd_b;
  } else {
    v4 even_a = x[1] + x[2], odd_a = (x[1] - x[2]) * POINT_A, even_b = x[3] + x[4], odd_b = (x[3] - x[4]) * POINT_B;
    y[0] = x[0] + even_a + even_b, y[1] = odd_a + odd_b, y[2] = even_a * 0.5f + even_b * 2.f, y[3] = odd_a * 0.5f + odd_b * 2.f + x[5];
  }
}

// A Grid holds the addresses of a square of vectors, such as the channels of the pixels of a tile.
typedef f32 *Grid[SIDE][SIDE];

// transform applies a transform along both axes to n words, a multiple of 4. The bias is added to
// sums.
static INLINE void transform(Transform kind, u32 m, Grid sources, Grid targets, u32 n, const f32 *bias) {
  u32 before = kind == OF_KERNEL ? 3 : m + 2, after = kind == OF_SUMS ? m : m + 2;
  v4 x[SIDE], y[SIDE];
  f32 *p[SIDE];
  for (u32 start = 0; start < n; start += CHUNK) {
    u32 end = fewer(start + CHUNK, n);
    ONCE for (u32 j = 0; j < before; j++) {
      FULLY for (u32 i = 0; i < SIDE; i++) if (i < before) p[i] = sources[i][j];
      f32 *half = TEMPORARY->tile.half_transformed[0][j];
      ONCE for (u32 k = start; k < end; k += 4, half += 4) {
        FULLY for (u32 i = 0; i < SIDE; i++) if (i < before) x[i] = LOAD(p[i] + k);
        transform_line(kind, m, x, y);
        FULLY for (u32 i = SIDE; i-- > 0;) if (i < after) STORE(half + i * SIDE * CHUNK, y[i]);
      }
    }
    ONCE for (u32 i = 0; i < after; i++) {
      FULLY for (u32 j = 0; j < SIDE; j++) if (j < after) p[j] = targets[i][j];
      const f32 *half = TEMPORARY->tile.half_transformed[i][0];
      ONCE for (u32 k = start; k < end; k += 4, half += 4) {
        FULLY for (u32 j = SIDE; j-- > 0;) if (j < before) x[j] = LOAD(half + j * CHUNK);
        transform_line(kind, m, x, y);
        v4 b = kind == OF_SUMS ? LOAD(bias + k) : EVERY(-0.f);
        FULLY for (u32 j = 0; j < SIDE; j++) if (j < after) STORE(p[j] + k, y[j] + b);
      }
    }
  }
}

#define TRANSFORM(name, kind) \
  static KERNEL void name(u32 m, Grid sources, Grid targets, u32 n, const f32 *bias) { \
    if (m == 2) transform(kind, 2, sources, targets, n, bias); \
    else transform(kind, 4, sources, targets, n, bias); \
  }
TRANSFORM(transform_kernel, OF_KERNEL)
TRANSFORM(transform_input, OF_INPUT)
TRANSFORM(transform_sums, OF_SUMS)

static KERNEL void fill_grid(Grid g, u32 side, const f32 *first, u32 stride) {
  ONCE for (u32 i = 0; i < side; i++) ONCE for (u32 j = 0; j < side; j++, first += stride) g[i][j] = (f32 *)first;
}

// The transformed kernels are computed for the first sample, and then kept. The scratch buffer
// holds the transformed inputs and the sums of a batch of tiles.
typedef struct { Convolve c; u32 m, batch, kernels, scratch, ready; } Winograd;

// kernel_stride returns the words between the transformed kernels of two points.
static inline u32 kernel_stride(const Convolve *o) { return round_up(o->out, PANEL) * o->in + SKEW; }

static void prepare_kernels(const Winograd *t, f32 *to) {
  const Convolve *o = &t->c;
  u32 panels = divide_up(o->out, PANEL), words = o->in * PANEL;
  const f32 *w = from(o->weights, 9 * panels * words);
  Grid taps, points;
  for (u32 p = 0; p < panels; p++, w += 9 * words, to += words) {
    fill_grid(taps, 3, w, words), fill_grid(points, t->m + 2, to, kernel_stride(o));
    transform_kernel(t->m, taps, points, words, 0);
  }
}

// A Tile is the position of a tile's first output pixel.
typedef struct { u32 image, y, x; } Tile;
static inline Tile tile_at(const Winograd *t, u32 i) {
  u32 across = divide_up(t->c.ow, t->m), down = divide_up(t->c.oh, t->m);
  return (Tile){i / across / down, i / across % down * t->m, i % across * t->m};
}

static KERNEL void read_tile(const Winograd *t, Tile at, const f32 *x, f32 *to) {
  const Convolve *o = &t->c;
  Grid pixels, points;
  ONCE for (u32 i = 0; i < t->m + 2; i++) ONCE for (u32 j = 0; j < t->m + 2; j++) {
    u32 iy = at.y + i - o->top, ix = at.x + j - o->left;
    pixels[i][j] = iy < o->h && ix < o->w ? (f32 *)x + ((at.image * o->h + iy) * o->w + ix) * o->in : ZEROES;
  }
  fill_grid(points, t->m + 2, to, o->in + SKEW);
  transform_input(t->m, pixels, points, o->in, 0);
}

static KERNEL void write_tile(const Winograd *t, Tile at, const f32 *sums, const f32 *bias, f32 *y) {
  const Convolve *o = &t->c;
  u32 rows = fewer(t->m, o->oh - at.y), columns = fewer(t->m, o->ow - at.x);
  y += ((at.image * o->oh + at.y) * o->ow + at.x) * o->out;
  Grid points, pixels;
  ONCE for (u32 i = 0; i < t->m; i++) ONCE for (u32 j = 0; j < t->m; j++)
    pixels[i][j] = i < rows && j < columns ? y + (i * o->ow + j) * o->out : TEMPORARY->tile.outside;
  fill_grid(points, t->m + 2, sums, o->out + SKEW);
  transform_sums(t->m, points, pixels, o->out, bias);
  ONCE for (u32 i = 0; i < rows; i++) activate_all(pixels[i][0], columns * o->out, &o->f);
}

// is_moderate reports whether all n inputs, a multiple of 4, are numbers of less than 2^20 in
// magnitude. The transforms would spread an infinity, or the rounding error of a huge value, to
// outputs that do not depend on it.
static KERNEL int is_moderate(const f32 *x, u32 n) {
  m4 largest = {0};
  ONCE for (; n; n -= 4, x += 4) largest = __builtin_elementwise_max(largest, (m4)LOAD(x) & 0x7fffffff);
  return __builtin_wasm_all_true_i32x4(largest < (127 + 20) << 23);
}

static KERNEL void convolve_winograd(const Winograd *t) {
  const Convolve *o = &t->c;
  check_groups(o);
  if ((t->m != 2 && t->m != 4) || !t->batch || !o->in || o->in > WIDTH || o->out > WIDTH || (o->in | o->out) % 4) __builtin_trap();
  u64 inputs = times(input_pixels(o), o->in);
  const f32 *x = from(o->x, inputs), *bias = from(o->bias, o->out);
  if (!is_moderate(x, inputs)) return convolve(o);
  u32 points = (t->m + 2) * (t->m + 2), xs = points * (o->in + SKEW), ys = points * (o->out + SKEW);
  f32 *y = into(o->y, times(output_pixels(o), o->out)), *kernels = into(t->kernels, points * kernel_stride(o));
  f32 *values = into(t->scratch, times(t->batch, xs + ys)), *sums = values + t->batch * xs;
  if (!t->ready) prepare_kernels(t, kernels), ((Winograd *)t)->ready = 1;
  for (u32 first = 0, tiles = o->n * divide_up(o->oh, t->m) * divide_up(o->ow, t->m); first < tiles; first += t->batch) {
    u32 n = fewer(t->batch, tiles - first);
    for (u32 i = 0; i < n; i++) read_tile(t, tile_at(t, first + i), x, values + i * xs);
    Product p = {.x = values, .w = kernels, .y = sums, .rows = n, .terms = o->in, .columns = o->out, .xs = xs, .ys = ys};
    for (u32 i = 0; i < points; i++, p.x += o->in + SKEW, p.w += kernel_stride(o), p.y += o->out + SKEW) multiply_blocks(&p);
    for (u32 i = 0; i < n; i++) write_tile(t, tile_at(t, first + i), sums + i * ys, bias, y);
  }
  CLEAR(product);
  CLEAR(tile);
}
