// Project multiplies rows with weights that stay in their narrow format. A lane is always an output, and never a part of a
// sum. The sum within a quantised block is an exact integer, and blocks are added in order. A result therefore depends
// on neither the width of the vectors nor the other rows. plan/strips.go describes the layout of the weights.
enum { STRIP = 16, BLOCK = 32, TILE = STRIP * BLOCK, PIECE = 256 }; // A piece is the terms that are unpacked together.
enum { AS_F32, AS_F16, AS_Q8, AS_Q4, AS_Q5, AS_Q4K, AS_Q6K, FORMATS };

// Quantised weights are multiplied with rows of Blocks, in which sum is that of the scaled elements.
typedef struct { f32 scale, sum; short q[BLOCK]; } Block;

// The step computes count products. Their weights are step words apart, and the strips of each are stride words apart.
typedef struct { u32 format, x, w, y, rows, terms, strips, count, stride, step; } Project;

typedef union {
  f32 numbers[PIECE][STRIP];
  struct {
    signed char codes[PIECE / 2][STRIP][2];
    f32 scales[PIECE / 16][STRIP], offsets[PIECE / BLOCK][STRIP];
  };
} Piece;
#define UNPACKED ((Piece *)TEMPORARY->band)

typedef signed char four_signed __attribute__((vector_size(4), aligned(4)));
typedef signed char eight_signed __attribute__((vector_size(8), aligned(4)));
typedef short signed_shorts __attribute__((vector_size(16), aligned(4)));
typedef u8 sixteen_bytes __attribute__((vector_size(16), aligned(4)));

static inline int is_quantized(u32 format) { return format >= AS_Q8; }
static inline u32 code_bits(u32 format) { return format == AS_Q8 ? 8 : format == AS_Q5 ? 5 : format == AS_Q6K ? 6 : 4; }
static inline u32 terms_per_scale(u32 format) { return format == AS_Q6K ? 16 : BLOCK; }

static inline u64 scale_bytes(u32 format, u64 terms) { return terms + (format == AS_Q4K ? terms / 4 : format == AS_Q6K ? terms / 8 : 0); }

static inline u64 strip_words(u32 format, u64 terms) {
  if (!is_quantized(format)) return terms * (format == AS_F32 ? STRIP : STRIP / 2);
  return (scale_bytes(format, terms) + terms * 2 * code_bits(format)) / 4;
}

static KERNEL void unpack_halves(f32 *y, const u8 *x, u32 n) {
  ONCE for (u32 i = 0; i < n; i += 4) STORE(y + i, from_float16(__builtin_convertvector(*(const four_shorts *)(x + 2 * i), m4)));
}

// unpack_scales multiplies rows of signed factors with one row of float16 numbers.
static KERNEL void unpack_scales(f32 *y, const u8 *factors, const u8 *halves, u32 rows) {
  ONCE for (u32 i = 0; i < rows * STRIP; i += 4) {
    v4 scale = from_float16(__builtin_convertvector(*(const four_shorts *)(halves + 2 * (i % STRIP)), m4));
    STORE(y + i, scale * __builtin_convertvector(__builtin_convertvector(*(const four_signed *)(factors + i), m4), v4));
  }
}

static INLINE void unpack_tiles(u8 *y, const u8 *x, u32 tiles, const u32 bits, const u8 zero) {
  ONCE for (; tiles; tiles--, y += TILE, x += TILE / 8 * bits) FULLY for (u32 i = 0; i < TILE; i += 16) {
    sixteen_bytes code = *(const sixteen_bytes *)(x + i % (TILE / 2)) >> (u8)(i / (TILE / 2) * 4) & 15;
    FULLY for (u32 bit = 4; bit < bits; bit++)
      code |= (*(const sixteen_bytes *)(x + 64 * bit + i % 64) >> (u8)(i / 64) & 1) << (u8)bit;
    *(sixteen_bytes *)(y + i) = code - zero;
  }
}

// unpack sets UNPACKED to n terms of a strip. first is a multiple of PIECE.
static KERNEL void unpack(u32 format, const u8 *strip, u32 terms, u32 first, u32 n) {
  if (format == AS_F32) return (void)__builtin_memcpy(UNPACKED, strip + 4 * STRIP * first, 4 * STRIP * n);
  if (format == AS_F16) return unpack_halves(UNPACKED->numbers[0], strip + 2 * STRIP * first, STRIP * n);

  u8 *codes = (u8 *)UNPACKED->codes;
  const u8 *packed = strip + scale_bytes(format, terms) + 2 * code_bits(format) * first;
  if (format == AS_Q8) __builtin_memcpy(codes, packed, STRIP * n);
  else if (format == AS_Q5) unpack_tiles(codes, packed, n / BLOCK, 5, 16);
  else if (format == AS_Q6K) unpack_tiles(codes, packed, n / BLOCK, 6, 32);
  else unpack_tiles(codes, packed, n / BLOCK, 4, format == AS_Q4 ? 8 : 0);

  if (format == AS_Q6K) {
    unpack_scales(UNPACKED->scales[0], strip + first, strip + terms + first / 8, PIECE / 16);
  } else if (format == AS_Q4K) {
    unpack_scales(UNPACKED->scales[0], strip + first / 2, strip + terms + first / 8, PIECE / BLOCK);
    unpack_scales(UNPACKED->offsets[0], strip + (terms + first) / 2, strip + terms + (terms + first) / 8, PIECE / BLOCK);
  } else {
    unpack_halves(UNPACKED->scales[0], strip + first, n / BLOCK * STRIP);
  }
}

// unpacked_weight returns one weight of UNPACKED.
static inline f32 unpacked_weight(u32 format, u32 term, u32 column) {
  if (!is_quantized(format)) return UNPACKED->numbers[term][column];
  f32 scaled = UNPACKED->codes[term / 2][column][term % 2] * UNPACKED->scales[term / terms_per_scale(format)][column];
  return format == AS_Q4K ? scaled + UNPACKED->offsets[term / BLOCK][column] : scaled;
}

// The next two functions add the products with n terms of UNPACKED to rows of y. The rows are ys and xs words apart.

static INLINE void add_numbers(f32 *y, u32 ys, const f32 *x, u32 xs, u32 n, const u32 rows) {
  v4 sum[2][4];
  FULLY for (u32 r = 0; r < rows; r++) FULLY for (u32 v = 0; v < 4; v++) sum[r][v] = LOAD(y + r * ys + 4 * v);
  const f32 *w = UNPACKED->numbers[0];
  ONCE for (; n; n--, x++, w += STRIP)
    FULLY for (u32 r = 0; r < rows; r++) FULLY for (u32 v = 0; v < 4; v++) sum[r][v] += LOAD(w + 4 * v) * x[r * xs];
  FULLY for (u32 r = 0; r < rows; r++) FULLY for (u32 v = 0; v < 4; v++) STORE(y + r * ys + 4 * v, sum[r][v]);
}

static INLINE void add_blocks(f32 *y, u32 ys, const f32 *x, u32 xs, u32 n, const u32 rows, u32 format) {
  u32 run = terms_per_scale(format);
  const f32 *scales = UNPACKED->scales[0];
  ONCE for (u32 term = 0; term < n; term += run, scales += STRIP) {
    const Block *blocks[2] = {(const Block *)x + term / BLOCK, (const Block *)(x + xs) + term / BLOCK};
    m4 sum[2][4] = {0};
    ONCE for (u32 part = term; part < term + run; part += 8) {
      const signed char *codes = UNPACKED->codes[part / 2][0];
      const i32 *pairs[2] = {(const i32 *)(blocks[0]->q + part % BLOCK), (const i32 *)(blocks[1]->q + part % BLOCK)};
      FULLY for (int k = 3; k >= 0; k--) FULLY for (int v = 3; v >= 0; v--) {
        signed_shorts w = __builtin_convertvector(*(const eight_signed *)(codes + 2 * STRIP * k + 8 * v), signed_shorts);
        FULLY for (u32 r = 0; r < rows; r++) sum[r][v] += __builtin_wasm_dot_s_i32x4_i16x8(w, (signed_shorts)((m4){0} + pairs[r][k]));
      }
    }
    FULLY for (u32 r = 0; r < rows; r++) FULLY for (u32 v = 0; v < 4; v++) {
      v4 total = LOAD(y + r * ys + 4 * v) + __builtin_convertvector(sum[r][v], v4) * (LOAD(scales + 4 * v) * blocks[r]->scale);
      if (format == AS_Q4K) total += LOAD(UNPACKED->offsets[term / BLOCK] + 4 * v) * blocks[r]->sum;
      STORE(y + r * ys + 4 * v, total);
    }
  }
}

static KERNEL void add_piece(u32 format, f32 *y, u32 ys, const f32 *x, u32 xs, u32 n, u32 rows) {
  ONCE for (; rows >= 2; rows -= 2, y += 2 * ys, x += 2 * xs) {
    if (is_quantized(format)) add_blocks(y, ys, x, xs, n, 2, format);
    else add_numbers(y, ys, x, xs, n, 2);
  }
  if (rows && is_quantized(format)) add_blocks(y, ys, x, xs, n, 1, format);
  else if (rows) add_numbers(y, ys, x, xs, n, 1);
}

static inline u32 input_words(u32 format, u32 terms) { return is_quantized(format) ? terms / BLOCK * (sizeof(Block) / 4) : terms; }

static KERNEL void project(const Project *o) {
  u32 format = o->format, terms = o->terms, rows = o->rows, strips = o->strips, count = o->count, stride = o->stride, step = o->step;
  u32 unit = format >= AS_Q4K ? PIECE : is_quantized(format) ? BLOCK : 1;
  if (format >= FORMATS || !terms || terms % unit || !rows || !strips || !count) __builtin_trap();
  u32 xs = input_words(format, terms), ys = strips * STRIP;
  u64 outputs = times(times(count, rows), (u64)strips * STRIP);
  const f32 *x = from(o->x, times(times(count, rows), xs));
  const f32 *w = from(o->w, (u64)(count - 1) * step + (u64)(strips - 1) * stride + strip_words(format, terms));
  f32 *y = into(o->y, outputs);
  __builtin_memset(y, 0, 4 * outputs);
  ONCE for (; count; count--, x += rows * xs, y += rows * ys, w += step)
    ONCE for (u32 strip = 0; strip < strips; strip++) ONCE for (u32 first = 0; first < terms; first += PIECE) {
      u32 n = fewer(PIECE, terms - first);
      unpack(format, (const u8 *)(w + strip * stride), terms, first, n);
      add_piece(format, y + strip * STRIP, ys, x + input_words(format, first), xs, n, rows);
    }
  __builtin_memset(UNPACKED, 0, sizeof(Piece));
}
