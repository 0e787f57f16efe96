// General steps that rank elements or sample images, as object detectors do. Their inputs are those
// of the ONNX operator.
#include "tensor.h"

// Candidates are ranked by falling key, and then by rising index.
typedef struct { u64 key; u32 index; } Candidate;

// sort_key maps the elements of a type to integers in the same order. NaN is above all numbers.
static u64 sort_key(const Tensor *x, u32 i) {
  if (!is_real(x->type)) return get_integer(x, i) ^ (x->type == UINT64 ? 0 : 1ull << 63);
  union { f64 real; u64 bits; } v = {get_real(x, i) + 0}; // adding 0 turns -0 into 0
  return v.real != v.real ? ~0ull : v.bits >> 63 ? ~v.bits : v.bits | 1ull << 63;
}

static inline int precedes(Candidate a, Candidate b) { return a.key > b.key || (a.key == b.key && a.index < b.index); }

// sift_down stores v at position i of a binary heap of n candidates, or further down.
static KERNEL void sift_down(Candidate *heap, u32 n, u32 i, Candidate v) {
  for (u32 child; (child = 2 * i + 1) < n; i = child) {
    child += child + 1 < n && precedes(heap[child + 1], heap[child]);
    if (!precedes(heap[child], v)) break;
    heap[i] = heap[child];
  }
  heap[i] = v;
}

static void make_heap(Candidate *heap, u32 n) {
  for (u32 i = n / 2; i--;) sift_down(heap, n, i, heap[i]);
}

// take_best removes the first candidate from a heap of n, and returns its index.
static u32 take_best(Candidate *heap, u32 n) {
  u32 best = heap[0].index;
  sift_down(heap, n - 1, 0, heap[n - 1]);
  return best;
}

static KERNEL void top_k(const Call *c) { // the parameters are the axis and largest
  const Tensor *x = input(c, 0);
  Tensor shape = *x;
  u32 a = checked_axis(parameter(c, 0), x->rank), n = x->dims[a];
  i64 k = single_integer(input(c, 1));
  if (k < 0 || k > n) fail("k is %d, but the axis has %d elements", k, n);
  shape.dims[a] = k;
  const Tensor *values = output(c, 0, shape.rank, shape.dims), *indices = output(c, 1, shape.rank, shape.dims);
  Candidate *heap = scratch((u64)n * sizeof *heap);
  u32 outer = product(x->dims, 0, a), inner = product(x->dims, a + 1, x->rank);
  u64 flip = parameter(c, 1) ? 0 : ~0ull;
  for (u32 i = 0; i < outer; i++) for (u32 j = 0; j < inner; j++) {
    u32 first = i * n * inner + j, to = i * k * inner + j;
    for (u32 t = 0; t < n; t++) heap[t] = (Candidate){sort_key(x, first + t * inner) ^ flip, t};
    make_heap(heap, n);
    for (u32 t = 0; t < k; t++, to += inner) {
      u32 best = take_best(heap, n - t);
      copy_elements(values, to, x, first + best * inner, 1);
      set_integer(indices, to, best);
    }
  }
}

// The parameters are the axis, and whether the following axes are included, as before opset 13.
static KERNEL void hardmax(const Call *c) {
  const Tensor *x = input(c, 0), *y = output(c, 0, x->rank, x->dims);
  u32 a = checked_axis(parameter(c, 0), x->rank), end = parameter(c, 1) ? x->rank : a + 1;
  u32 outer = product(x->dims, 0, a), n = product(x->dims, a, end), inner = product(x->dims, end, x->rank);
  for (u32 i = 0; i < outer; i++) for (u32 j = 0; j < inner; j++) {
    u32 at = i * n * inner + j, best = 0;
    for (u32 k = 1; k < n; k++) if (get_real(x, at + k * inner) > get_real(x, at + best * inner)) best = k;
    for (u32 k = 0; k < n; k++) set_integer(y, at + k * inner, k == best);
  }
}

typedef struct { f32 low[2], high[2]; } Box;

static inline f32 smaller(f32 a, f32 b) { return b < a ? b : a; }
static inline f32 larger(f32 a, f32 b) { return a < b ? b : a; }

// read_box reads two opposite corners, or a centre and a size.
static Box read_box(const f32 *p, int centred) {
  Box b;
  for (int a = 0; a < 2; a++) {
    b.low[a] = centred ? p[a] - p[a + 2] / 2 : smaller(p[a], p[a + 2]);
    b.high[a] = centred ? p[a] + p[a + 2] / 2 : larger(p[a], p[a + 2]);
  }
  return b;
}

static inline f32 area(const Box *b) { return (b->high[0] - b->low[0]) * (b->high[1] - b->low[1]); }

// overlaps reports whether the intersection over union exceeds the limit. It rounds as onnxruntime
// does, so that both agree on boxes that are close to the limit.
static inline int overlaps(const Box *p, const Box *q, f32 limit) {
  Box both;
  for (int a = 0; a < 2; a++) {
    both.low[a] = larger(p->low[a], q->low[a]), both.high[a] = smaller(p->high[a], q->high[a]);
    if (both.high[a] <= both.low[a]) return 0;
  }
  f32 common = area(&both), either = area(p) + area(q) - common;
  return common > 0 && either > 0 && common / either > limit;
}

static f32 threshold(const Tensor *t) {
  if (elements(t) != 1) fail("a threshold has %d values, but must have one", elements(t));
  return get_real(t, 0);
}

static KERNEL void suppress_boxes(const Call *c) { // the parameter is center_point_box
  const Tensor *boxes = input(c, 0), *scores = input(c, 1);
  if (boxes->rank != 3 || scores->rank != 3) fail("the boxes have %d axes and the scores %d, want three each", boxes->rank, scores->rank);
  u32 batches = scores->dims[0], classes = scores->dims[1], n = scores->dims[2], count = 0;
  if (boxes->dims[0] != batches || boxes->dims[1] != n || boxes->dims[2] != 4) fail("the boxes must have the shape %dx%dx4, to match the scores", batches, n);
  i64 most = input(c, 2) ? single_integer(input(c, 2)) : 0;
  most = most < 0 ? 0 : most > n ? n : most;
  f32 limit = input(c, 3) ? threshold(input(c, 3)) : 0, lowest = input(c, 4) ? threshold(input(c, 4)) : 0;
  if (!(limit >= 0 && limit <= 1)) fail("iou_threshold must be between 0 and 1");
  int unfiltered = !input(c, 4);
  Candidate *heap = scratch((u64)n * sizeof *heap);
  Box *kept = scratch(most * sizeof *kept);
  u32 *selected = scratch(most * batches * classes * 4); // offsets in the scores
  for (u32 row = 0; most && row < batches * classes; row++) {
    const f32 *score = element(scores, row * n), *corners = element(boxes, row / classes * n * 4);
    u32 left = 0;
    for (u32 i = 0; i < n; i++) if (unfiltered || score[i] > lowest) heap[left++] = (Candidate){sort_key(scores, row * n + i), i};
    make_heap(heap, left);
    for (u32 found = 0; left && found < most; left--) {
      u32 best = take_best(heap, left), i = 0;
      Box box = read_box(corners + 4 * best, parameter(c, 0));
      while (i < found && !overlaps(&box, kept + i, limit)) i++;
      if (i == found) kept[found++] = box, selected[count++] = row * n + best;
    }
  }
  i64 *y = element(output(c, 0, 2, (u32[]){count, 3}), 0);
  for (u32 i = 0; i < count; i++, y += 3) y[0] = selected[i] / n / classes, y[1] = selected[i] / n % classes, y[2] = selected[i] % n;
}

enum { NEAREST, LINEAR, CUBIC };
enum { ZEROS, BORDER, REFLECTION };
enum { MAX_TAPS = 4 * 4 * 4 };

typedef struct { u32 mode, padding, align_corners; } Sampling;
// A Tap is an element of an image plane that contributes to a sampled value.
typedef struct { u32 at; f32 weight; } Tap;

// padded_index returns the element of an axis that stands at position i, or -1 for a zero.
static i32 padded_index(const Sampling *s, i32 i, i32 size) {
  if (i >= 0 && i < size) return i;
  if (s->padding == ZEROS) return -1;
  if (s->padding == BORDER || size == 1) return i < 0 ? 0 : size - 1;
  i32 period = 2 * size - (s->align_corners ? 2 : 0);
  i = (i % period + period) % period;
  return i < size ? i : period - i - !s->align_corners;
}

// cubic_weight is the cubic convolution kernel with the coefficient -0.75.
static f32 cubic_weight(f32 d) { return d <= 1 ? (1.25f * d - 2.25f) * d * d + 1 : ((-0.75f * d + 3.75f) * d - 6) * d + 3; }

// axis_taps stores up to four taps for a coordinate, which is -1 and 1 at the ends of the axis, and
// returns their number.
static u32 axis_taps(const Sampling *s, f32 coordinate, u32 size, Tap *taps) {
  f32 x = s->align_corners ? (coordinate + 1) / 2 * (size - 1) : ((coordinate + 1) * size - 1) / 2;
  f32 low = s->mode == NEAREST ? __builtin_rintf(x) : __builtin_floorf(x), part = x - low;
  if (s->mode != NEAREST && part != part) return *taps = (Tap){0, part}, 1;
  i32 base = low > 0x1p30f ? 1 << 30 : low > -0x1p30f ? (i32)low : -(1 << 30), n = 0;
  for (i32 j = -(s->mode == CUBIC); j <= (i32)s->mode; j++) {
    i32 i = padded_index(s, base + j, size);
    f32 distance = __builtin_fabsf(part - j);
    if (i >= 0) taps[n++] = (Tap){i, s->mode == NEAREST ? 1 : s->mode == LINEAR ? 1 - distance : cubic_weight(distance)};
  }
  return n;
}

// point_taps stores the taps of a point, whose first coordinate belongs to the last axis of x, and
// returns their number.
static u32 point_taps(const Sampling *s, const Tensor *x, const f32 *point, Tap *taps) {
  u32 n = 1;
  *taps = (Tap){0, 1};
  for (u32 a = 2; a < x->rank; a++) {
    Tap line[4];
    u32 m = axis_taps(s, point[x->rank - 1 - a], x->dims[a], line);
    for (u32 i = n; i--;) {
      Tap outer = taps[i];
      for (u32 j = 0; j < m; j++) taps[i * m + j] = (Tap){outer.at * x->dims[a] + line[j].at, outer.weight * line[j].weight};
    }
    n *= m;
  }
  return n;
}

static KERNEL void grid_sample(const Call *c) { // the parameters are a Sampling
  const Tensor *x = input(c, 0), *grid = input(c, 1);
  if (x->rank < 3 || x->rank > 5 || grid->rank != x->rank) fail("the image has %d axes and the grid %d, but both must have 3, 4 or 5", x->rank, grid->rank);
  u32 axes = x->rank - 2, batches = x->dims[0], channels = x->dims[1], plane = product(x->dims, 2, x->rank), dims[5] = {batches, channels};
  if (grid->dims[0] != batches || grid->dims[axes + 1] != axes) fail("the grid's first axis must have size %d, and its last axis size %d", batches, axes);
  if (!plane) fail("the image is empty");
  for (u32 a = 0; a < axes; a++) dims[2 + a] = grid->dims[1 + a];
  const Tensor *y = output(c, 0, x->rank, dims);
  Sampling s = {parameter(c, 0), parameter(c, 1), parameter(c, 2)};
  for (u32 b = 0, points = product(dims, 2, x->rank); b < batches; b++) for (u32 p = 0; p < points; p++) {
    Tap taps[MAX_TAPS];
    u32 n = point_taps(&s, x, element(grid, (b * points + p) * axes), taps);
    const f32 *image = element(x, b * channels * plane);
    f32 *to = element(y, b * channels * points + p);
    for (u32 k = 0; k < channels; k++, image += plane, to += points) {
      f32 sum = 0;
      for (u32 t = 0; t < n; t++) sum += taps[t].weight * image[taps[t].at];
      *to = sum;
    }
  }
}

void detection(const Call *c) {
  switch (c->op & 255) {
  case 0: top_k(c); break;
  case 1: hardmax(c); break;
  case 2: suppress_boxes(c); break;
  case 3: grid_sample(c); break;
  default: __builtin_trap();
  }
}
