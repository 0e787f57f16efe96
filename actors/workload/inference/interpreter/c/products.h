// Matrix products, on which convolutions are built too. Every output is summed in a fixed order: by
// kernel tap, then by channel, and the bias last. The division into blocks does not affect that
// order. Weights are stored in panels of eight columns (output channels).
enum {
  CACHED = 80 << 10,   // weights per block; they stay in the second-level cache
  HEIGHT = 256,        // rows per block
  TERMS = 1 << 15,     // maxTerms in plan/product.go
};

typedef struct {
  u32 x, weights, bias, y, n, h, w, in, kh, kw, sh, sw, top, left, dh, dw, oh, ow, out, groups, deep;
  Activation f;
} Convolve;

// If scaled is set, each integer sum is multiplied by its channel's scale, rounded, shifted and
// clamped.
typedef struct { u32 scaled, scales; f32 shift, low, high; } Requantization;

// A Product is y = f(x w + bias). For a convolution, a row of x stands for the inputs under the
// kernel at one output pixel.
typedef struct {
  const f32 *x, *w, *bias; // bias may be null
  f32 *y;
  u32 rows, terms, columns;
  u32 xs, ys;               // words between the rows or pixels of x, and between the rows of y
  const Activation *f;      // may be null
  const Convolve *window;   // null unless x is an image
  const Requantization *to; // null unless each word of x and w is a pair of 16-bit integers
  const f32 *scales;
} Product;

static inline m4 splat_word(const f32 *p) {
  i32 word = *(const i32 *)p;
  return (m4){word, word, word, word};
}

// pack appends n words of each of four rows to PACKED.
static KERNEL m4 *pack(m4 *to, const f32 *a, const f32 *b, const f32 *c, const f32 *d, u32 n) {
  // The highest offsets come first, so that wazero needs only one bounds check per pointer.
  ONCE for (; n >= 4; n -= 4, to += 4 * ROWS, a += 4, b += 4, c += 4, d += 4) FULLY for (int k = 3; k >= 0; k--)
    to[4 * k + 3] = splat_word(d + k), to[4 * k + 2] = splat_word(c + k), to[4 * k + 1] = splat_word(b + k), to[4 * k] = splat_word(a + k);
  ONCE for (; n; n--, to += ROWS) to[3] = splat_word(d++), to[2] = splat_word(c++), to[1] = splat_word(b++), to[0] = splat_word(a++);
  return to;
}

// pack_window packs n terms, starting with the given one, for the output pixels from row on. The
// last pixel is repeated if there are fewer than four.
static KERNEL void pack_window(const Product *p, u32 row, u32 term, u32 n) {
  const Convolve *o = p->window;
  u32 ox = row % o->ow, oy = row / o->ow % o->oh, image = row / o->ow / o->oh, top[ROWS], left[ROWS], inside = 1;
  const f32 *first[ROWS];
  FULLY for (u32 r = 0; r < ROWS; r++) {
    top[r] = oy * o->sh - o->top, left[r] = ox * o->sw - o->left, first[r] = p->x + image * o->h * o->w * p->xs;
    inside &= left[r] < o->w && left[r] + o->kw <= o->w;
    if (row + r + 1 < p->rows && ++ox == o->ow && (ox = 0, ++oy == o->oh)) oy = 0, image++;
  }
  // A run of adjacent words is one tap, or a whole row of the kernel if none of it is padding.
  u32 run = p->terms / (o->kh * o->kw), runs = o->kw;
  if (inside && o->dw == 1 && run == p->xs) run *= runs, runs = 1;
  u32 skip = term % run, kx = term / run % runs, ky = term / run / runs;
  for (m4 *to = PACKED; n; skip = 0) {
    const f32 *x[ROWS];
    FULLY for (u32 r = 0; r < ROWS; r++) {
      u32 iy = top[r] + ky * o->dh, ix = left[r] + kx * o->dw;
      x[r] = iy < o->h && ix < o->w ? first[r] + (iy * o->w + ix) * p->xs + skip : ZEROES;
    }
    u32 count = fewer(run - skip, n);
    to = pack(to, x[0], x[1], x[2], x[3], count), n -= count;
    if (++kx == runs) kx = 0, ky++;
  }
}

// Tiles describes a block of terms for four rows and several panels. Each sum starts from zero, or
// from the contents of y if resume is set. The bias is added last.
typedef struct {
  const m4 *packed;
  const f32 *w;
  u32 terms;
  u32 gap;   // bytes from the end of one panel's terms to the start of the next panel's
  u32 width; // bytes per row of y, a multiple of a panel
  u32 resume;
  const f32 *bias;
  f32 *y[ROWS];
} Tiles;
void sum_floats(const Tiles *t), sum_integers(const Tiles *t); // in tile.S

// sum_last_panel computes the n < 8 columns that follow the full panels of t.
static KERNEL void sum_last_panel(const Product *p, const Tiles *t, u32 n) {
  f32 (*all)[PANEL] = TEMPORARY->product.last_panel;
  u32 column = t->width / 4;
  if (t->resume) FULLY for (u32 r = 0; r < ROWS; r++) STORE(all[r], LOAD(t->y[r] + column)), STORE(all[r] + 4, LOAD(t->y[r] + column + 4));
  Tiles last = {PACKED, t->w + column * p->terms, t->terms, 0, sizeof *all, t->resume, t->bias + column, {all[0], all[1], all[2], all[3]}};
  p->to ? sum_integers(&last) : sum_floats(&last);
  ONCE for (u32 r = 0; r < ROWS; r++) {
    store(t->y[r] + column, LOAD(all[r]), n);
    if (n > 4) store(t->y[r] + column + 4, LOAD(all[r] + 4), n - 4);
  }
}

// convert_sums replaces n integer sums with float32 values.
static KERNEL void convert_sums(f32 *y, u32 n, const Requantization *to, const f32 *scales) {
  v4 shift = EVERY(to->shift), low = EVERY(to->low), high = EVERY(to->high);
#define SUM __builtin_convertvector((m4)LOAD(y + k), v4)
  if (to->scaled) MAP(y, n, scales += step, least(most(__builtin_wasm_nearest_f32x4(SUM * LOAD(scales + k)) + shift, low), high))
  else MAP(y, n, , SUM)
#undef SUM
}

// multiply_rows adds a block of terms to a block of columns in four rows, or fewer at the end.
static KERNEL void multiply_rows(const Product *p, u32 row, u32 column, u32 columns, u32 term, u32 terms) {
  u32 rows = fewer(p->rows - row, ROWS), last = term + terms == p->terms;
  Tiles t = {
    .packed = PACKED, .w = p->w + column * p->terms + term * PANEL, .terms = terms, .gap = (p->terms - terms) * PANEL * 4,
    .width = columns / PANEL * PANEL * 4, .resume = term, .bias = last && p->bias ? p->bias + column : ZEROES,
  };
  const f32 *x[ROWS];
  f32 **y = t.y;
  FULLY for (u32 r = 0; r < ROWS; r++) { // A repeated row stores the same results again.
    u32 at = row + fewer(r, rows - 1);
    x[r] = p->x + at * p->xs + term, y[r] = p->y + at * p->ys + column;
  }
  if (p->window) pack_window(p, row, term, terms);
  else pack(PACKED, x[0], x[1], x[2], x[3], terms);
  if (t.width) p->to ? sum_integers(&t) : sum_floats(&t);
  if (columns % PANEL) sum_last_panel(p, &t, columns % PANEL);
  if (!last) return;
  if (p->to) ONCE for (u32 r = 0; r < rows; r++) convert_sums(y[r], columns, p->to, p->scales + column);
  if (!p->f || p->f->code == NONE) return;
  if (columns == p->ys) activate_all(y[0], rows * columns, p->f);
  else ONCE for (u32 r = 0; r < rows; r++) activate_all(y[r], columns, p->f);
}

// block_size divides n into the fewest blocks of at most limit, which must be a multiple of unit.
static inline u32 block_size(u32 n, u32 limit, u32 unit) { return round_up(divide_up(n, divide_up(n, limit)), unit); }

static KERNEL void multiply_blocks(const Product *p) {
  u32 depth = block_size(p->terms, DEPTH, 16), width = block_size(p->columns, fewer(CACHED / depth / PANEL * PANEL, WIDTH), PANEL);
  u32 height = (u64)p->terms * p->columns <= CACHED ? ROWS : block_size(p->rows, HEIGHT, ROWS);
  for (u32 top = 0; top < p->rows; top += height)
    for (u32 column = 0; column < p->columns; column += width)
      for (u32 term = 0; term < p->terms; term += depth)
        for (u32 row = top; row < fewer(top + height, p->rows); row += ROWS)
          multiply_rows(p, row, column, fewer(width, p->columns - column), term, fewer(depth, p->terms - term));
}

// z is not constant, so it is rearranged into panels first.
typedef struct { u32 x, z, y, panels, batch, m, k, n, xs, zs; Activation f; } Multiply;
static KERNEL void multiply(const Multiply *o) {
  u64 xn = times(o->m, o->k), zn = times(o->k, o->n), yn = times(o->m, o->n);
  if (!o->k || o->k > TERMS || !o->batch || !yn) __builtin_trap();
  const f32 *x = from(o->x, xn + times(o->batch - 1, o->xs)), *z = from(o->z, zn + times(o->batch - 1, o->zs));
  f32 *y = into(o->y, times(o->batch, yn)), *w = into(o->panels, times(round_up(o->n, PANEL), o->k));
  for (u32 i = 0, n = o->n; i < o->batch; i++, x += o->xs, z += o->zs, y += yn) {
    f32 *to = w;
    if (!i || o->zs) for (u32 column = 0; column < n; column += PANEL) { // The sums of columns past the end are discarded.
      const f32 *row = z + column;
      ONCE for (u32 k = o->k; k; k--, row += n, to += PANEL) STORE(to + 4, LOAD(row + 4)), STORE(to, LOAD(row));
    }
    multiply_blocks(&(Product){.x = x, .w = w, .y = y, .rows = o->m, .terms = o->k, .columns = n, .xs = o->k, .ys = n, .f = &o->f});
  }
  CLEAR(product);
}
