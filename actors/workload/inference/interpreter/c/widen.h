// Widen converts weights that a plan stores in a narrow type to the form that products take. It writes n words, a
// multiple of 4, from n / 2 words.
enum { FROM_BYTES, FROM_FLOAT16, FROM_BFLOAT16 }; // An unsigned byte becomes a 16-bit integer, less the offset.
typedef struct { u32 kind, x, y, n, offset; } Widen;

typedef u8 eight_bytes __attribute__((vector_size(8), aligned(4)));
typedef unsigned short four_shorts __attribute__((vector_size(8), aligned(4)));
typedef unsigned short eight_shorts __attribute__((vector_size(16)));

// from_float16 avoids subnormal float32 numbers, with which CPUs are slow.
static INLINE v4 from_float16(m4 half) {
  m4 magnitude = half & 0x7fff, bias = {112 << 23, 112 << 23, 112 << 23, 112 << 23};
  m4 normal = (magnitude << 13) + bias + (bias & (magnitude >= 0x7c00));
  v4 subnormal = __builtin_convertvector(magnitude, v4) * 0x1p-24f;
  return (v4)((m4)choose(magnitude < 0x400, subnormal, (v4)normal) | (half ^ magnitude) << 16);
}

static KERNEL void widen(const Widen *o) {
  if (o->n % 4 || o->kind > FROM_BFLOAT16) __builtin_trap();
  const f32 *x = from(o->x, o->n / 2);
  f32 *y = into(o->y, o->n);
  unsigned short offset = o->offset;
#define NARROW(type, wide) __builtin_convertvector(*(const type *)(x + k / 2), wide)
  if (o->kind == FROM_BYTES) MAP(y, o->n, x += step / 2, (v4)(NARROW(eight_bytes, eight_shorts) - offset))
  else if (o->kind == FROM_FLOAT16) MAP(y, o->n, x += step / 2, from_float16(NARROW(four_shorts, m4)))
  else MAP(y, o->n, x += step / 2, (v4)(NARROW(four_shorts, m4) << 16))
#undef NARROW
}
