// General steps that move elements or read shapes. Their inputs are those of the ONNX operator in
// the newest opset.
#include "tensor.h"

// read_shape returns a tensor without data whose shape is the list of sizes in t.
static KERNEL Tensor read_shape(const Tensor *t) {
  Tensor shape = {.rank = elements(t)};
  if (shape.rank > MAX_RANK) fail("the result has %d axes, but at most %d are supported", shape.rank, MAX_RANK);
  for (u32 a = 0; a < shape.rank; a++) {
    i64 size = get_integer(t, a);
    if (size < 0 || size > MAX_ELEMENTS) fail("an axis cannot have the size %d", size);
    shape.dims[a] = size;
  }
  return shape;
}

static Walk walk_over(const Tensor *x) {
  Walk w = {.rank = x->rank};
  __builtin_memcpy(w.dims, x->dims, sizeof w.dims);
  row_major(w.strides[0], x);
  return w;
}

// output_walk makes the output the elements of x that w visits.
static KERNEL void output_walk(const Call *c, u32 index, const Tensor *x, Walk *w) {
  const Tensor *y = output(c, index, w->rank, w->dims);
  for (u32 i = 0, n = elements(y); i < n; i++, advance(w)) copy_elements(y, i, x, w->at[0], 1);
}

static KERNEL void reshape(const Call *c) { // the parameter is allowzero
  const Tensor *x = input(c, 0), *shape = input(c, 1);
  u32 rank = elements(shape), dims[MAX_RANK], inferred = MAX_RANK;
  if (rank > MAX_RANK) fail("the result has %d axes, but at most %d are supported", rank, MAX_RANK);
  for (u32 a = 0; a < rank; a++) {
    i64 size = get_integer(shape, a);
    if (size == -1 && inferred == MAX_RANK) inferred = a, size = 1;
    if (size == 0 && !parameter(c, 0)) size = x->dims[checked_axis(a, x->rank)];
    if (size < 0 || size > MAX_ELEMENTS) fail("an axis cannot have the size %d", size);
    dims[a] = size;
  }
  if (inferred < MAX_RANK) {
    // Axes of size 0 are left out on both sides, so that [0, 4] can be reshaped to [0, -1].
    u64 have = 1, fixed = 1, empty = !product(dims, 0, rank);
    for (u32 a = 0; a < x->rank; a++) if (x->dims[a] || !empty) have *= x->dims[a];
    for (u32 a = 0; a < rank; a++) if (dims[a]) fixed *= dims[a];
    dims[inferred] = fixed ? have / fixed : 0;
  }
  output_view(c, 0, x, rank, dims);
}

static KERNEL void flatten(const Call *c) { // the parameter is the axis
  const Tensor *x = input(c, 0);
  u32 a = (u32)parameter(c, 0) == x->rank ? x->rank : checked_axis(parameter(c, 0), x->rank);
  output_view(c, 0, x, 2, (u32[]){product(x->dims, 0, a), product(x->dims, a, x->rank)});
}

// axis_set returns a mask with a bit for each of the axes.
static u32 axis_set(const Tensor *axes, u32 rank) {
  u32 set = 0;
  for (u32 i = 0; i < elements(axes); i++) {
    u32 a = checked_axis(get_integer(axes, i), rank);
    if (set >> a & 1) fail("axis %d is given twice", a);
    set |= 1 << a;
  }
  return set;
}

static KERNEL void squeeze(const Call *c) {
  const Tensor *x = input(c, 0), *axes = input(c, 1);
  u32 removed = axes ? axis_set(axes, x->rank) : 0, rank = 0, dims[MAX_RANK];
  for (u32 a = 0; a < x->rank; a++) {
    if (removed >> a & 1 && x->dims[a] != 1) fail("axis %d has size %d and cannot be squeezed", a, x->dims[a]);
    if (removed ? !(removed >> a & 1) : x->dims[a] != 1) dims[rank++] = x->dims[a];
  }
  output_view(c, 0, x, rank, dims);
}

static KERNEL void unsqueeze(const Call *c) {
  const Tensor *x = input(c, 0), *axes = input(c, 1);
  u32 rank = x->rank + elements(axes), dims[MAX_RANK];
  if (rank > MAX_RANK) fail("the result has %d axes, but at most %d are supported", rank, MAX_RANK);
  for (u32 a = 0, next = 0, inserted = axis_set(axes, rank); a < rank; a++) dims[a] = inserted >> a & 1 ? 1 : x->dims[next++];
  output_view(c, 0, x, rank, dims);
}

static KERNEL void transpose(const Call *c) { // input 1 is the permutation
  const Tensor *x = input(c, 0), *order = input(c, 1);
  if (order && axis_set(order, x->rank) != (1u << x->rank) - 1) fail("the permutation has %d axes, want %d", elements(order), x->rank);
  Walk from = walk_over(x), w = from;
  for (u32 a = 0; a < x->rank; a++) {
    u32 b = order ? checked_axis(get_integer(order, a), x->rank) : x->rank - 1 - a;
    w.dims[a] = from.dims[b], w.strides[0][a] = from.strides[0][b];
  }
  output_walk(c, 0, x, &w);
}

static i64 clamp(i64 x, i64 low, i64 high) { return x < low ? low : x > high ? high : x; }
static i64 from_end(i64 index, i64 size) { return index < 0 ? index + size : index; }

static KERNEL void slice(const Call *c) {
  const Tensor *x = input(c, 0), *starts = input(c, 1), *ends = input(c, 2), *axes = input(c, 3), *steps = input(c, 4);
  u32 count = elements(starts);
  if (elements(ends) != count || (axes && elements(axes) != count) || (steps && elements(steps) != count))
    fail("starts, ends, axes and steps have different lengths");
  if (axes) axis_set(axes, x->rank);
  Walk w = walk_over(x);
  for (u32 i = 0; i < count; i++) {
    u32 a = checked_axis(axes ? get_integer(axes, i) : i, x->rank);
    i64 size = x->dims[a], step = steps ? clamp(get_integer(steps, i), -MAX_ELEMENTS, MAX_ELEMENTS) : 1, back = step < 0;
    if (!step) fail("a step is 0");
    i64 first = clamp(from_end(get_integer(starts, i), size), 0, size - back), end = clamp(from_end(get_integer(ends, i), size), -back, size - back);
    w.dims[a] = clamp((end - first + step + (back ? 1 : -1)) / step, 0, size);
    w.at[0] += first * w.strides[0][a], w.strides[0][a] *= step;
  }
  output_walk(c, 0, x, &w);
}

static KERNEL void split(const Call *c) { // the parameter is the axis
  const Tensor *x = input(c, 0), *sizes = input(c, 1);
  u32 a = checked_axis(parameter(c, 0), x->rank), all = x->dims[a], done = 0;
  if (sizes && elements(sizes) != c->outputs) fail("there are %d sizes for %d outputs", elements(sizes), c->outputs);
  for (u32 i = 0; i < c->outputs; i++) {
    i64 size = sizes ? get_integer(sizes, i) : clamp((all + c->outputs - 1) / c->outputs, 0, all - done);
    if (size < 0 || size > all - done || (i + 1 == c->outputs && done + size != all)) fail("the sizes do not add up to %d", all);
    Walk w = walk_over(x);
    w.dims[a] = size, w.at[0] = done * w.strides[0][a], done += size;
    output_walk(c, i, x, &w);
  }
}

static KERNEL void concat(const Call *c) { // the parameter is the axis
  Tensor shape = *input(c, 0);
  u32 axis = checked_axis(parameter(c, 0), shape.rank);
  for (u32 i = 1; i < c->inputs; i++) {
    const Tensor *x = input(c, i);
    if (x->rank != shape.rank) fail("tensors with %d and %d axes cannot be joined", shape.rank, x->rank);
    for (u32 a = 0; a < x->rank; a++)
      if (a != axis && x->dims[a] != shape.dims[a]) fail("axes of sizes %d and %d cannot be joined", shape.dims[a], x->dims[a]);
    if ((shape.dims[axis] += x->dims[axis]) > MAX_ELEMENTS) fail("an axis cannot have the size %d", shape.dims[axis]);
  }
  const Tensor *y = output(c, 0, shape.rank, shape.dims);
  for (u32 row = 0, to = 0, all = elements(y); to < all; row++) for (u32 i = 0; i < c->inputs; i++) {
    const Tensor *x = input(c, i);
    u32 n = product(x->dims, axis, x->rank);
    copy_elements(y, to, x, row * n, n), to += n;
  }
}

static KERNEL void expand(const Call *c) {
  Tensor shape = read_shape(input(c, 1));
  Walk w = broadcast_walk(input(c, 0), &shape, 0);
  output_walk(c, 0, input(c, 0), &w);
}

static KERNEL void tile(const Call *c) {
  const Tensor *x = input(c, 0);
  Tensor repeats = read_shape(input(c, 1));
  if (repeats.rank != x->rank) fail("repeats has %d values for %d axes", repeats.rank, x->rank);
  Walk w = walk_over(x);
  for (u32 a = 0; a < x->rank; a++) w.dims[a] = product((u32[]){x->dims[a], repeats.dims[a]}, 0, 2);
  const Tensor *y = output(c, 0, w.rank, w.dims);
  for (u32 i = 0, n = elements(y); i < n; i++, advance(&w)) {
    u32 at = 0;
    for (u32 a = 0; a < x->rank; a++) at += w.index[a] % x->dims[a] * w.strides[0][a];
    copy_elements(y, i, x, at, 1);
  }
}

enum { PAD_CONSTANT, PAD_EDGE, PAD_REFLECT, PAD_WRAP };

// pad_source returns the index of the element that padding puts at position i, or -1 for the
// constant.
static i64 pad_source(u32 mode, i64 i, i64 size) {
  if (i >= 0 && i < size) return i;
  if (mode == PAD_CONSTANT) return -1;
  if (!size) fail("an empty axis can be padded only with a constant");
  if (mode == PAD_EDGE || size == 1) return clamp(i, 0, size - 1);
  i64 period = mode == PAD_WRAP ? size : 2 * size - 2;
  i = (i % period + period) % period;
  return i < size ? i : period - i;
}

static KERNEL void pad(const Call *c) { // the parameter is the mode
  const Tensor *x = input(c, 0), *pads = input(c, 1), *fill = input(c, 2), *axes = input(c, 3);
  u32 count = axes ? elements(axes) : x->rank;
  if (elements(pads) != 2 * count) fail("pads has %d values for %d axes, want two per axis", elements(pads), count);
  i64 before[MAX_RANK] = {0};
  Walk w = walk_over(x);
  for (u32 i = 0; i < count; i++) {
    u32 a = checked_axis(axes ? get_integer(axes, i) : i, x->rank);
    before[a] = get_integer(pads, i);
    i64 size = x->dims[a] + before[a] + get_integer(pads, count + i);
    if (size < 0 || size > MAX_ELEMENTS) fail("an axis cannot have the size %d", size);
    w.dims[a] = size;
  }
  const Tensor *y = output(c, 0, w.rank, w.dims);
  for (u32 i = 0, n = elements(y); i < n; i++, advance(&w)) {
    i64 at = 0, source = 0;
    for (u32 a = 0; a < x->rank && source >= 0; a++) at += (source = pad_source(parameter(c, 0), w.index[a] - before[a], x->dims[a])) * w.strides[0][a];
    if (source >= 0) copy_elements(y, i, x, at, 1);
    else if (fill && elements(fill)) copy_elements(y, i, fill, 0, 1);
    else set_integer(y, i, 0);
  }
}

static KERNEL void gather(const Call *c) { // the parameter is the axis
  const Tensor *x = input(c, 0), *indices = input(c, 1);
  u32 axis = checked_axis(parameter(c, 0), x->rank), rank = 0, dims[2 * MAX_RANK];
  for (u32 a = 0; a < x->rank; a++) {
    if (a != axis) dims[rank++] = x->dims[a];
    else for (u32 b = 0; b < indices->rank; b++) dims[rank++] = indices->dims[b];
  }
  const Tensor *y = output(c, 0, rank, dims);
  u32 outer = product(x->dims, 0, axis), size = x->dims[axis], row = product(x->dims, axis + 1, x->rank), n = elements(indices);
  for (u32 i = 0; i < outer; i++) for (u32 j = 0; j < n; j++)
    copy_elements(y, (i * n + j) * row, x, (i * size + checked_index(get_integer(indices, j), size)) * row, row);
}

static KERNEL void where(const Call *c) {
  const Tensor *which = input(c, 0), *x = input(c, 1), *z = input(c, 2);
  Walk w = broadcast_walk(which, x, z);
  const Tensor *y = output(c, 0, w.rank, w.dims);
  for (u32 i = 0, n = elements(y); i < n; i++, advance(&w)) {
    if (get_real(which, w.at[0]) != 0) copy_elements(y, i, x, w.at[1], 1);
    else copy_elements(y, i, z, w.at[2], 1);
  }
}

// choose returns the result of the branch that the condition selects. The other has not been
// computed.
static KERNEL void choose(const Call *c) {
  const Tensor *x = input(c, get_real(input(c, 0), 0) != 0 ? 1 : 2);
  output_view(c, 0, x, x->rank, x->dims);
}

static KERNEL void shape(const Call *c) { // the parameters are start and end
  const Tensor *x = input(c, 0);
  i64 start = clamp(from_end(parameter(c, 0), x->rank), 0, x->rank);
  u32 n = clamp(from_end(parameter(c, 1), x->rank), start, x->rank) - start;
  const Tensor *y = output(c, 0, 1, &n);
  for (u32 i = 0; i < n; i++) set_integer(y, i, x->dims[start + i]);
}

void rearrange(const Call *c) {
  switch (c->op & 255) {
  case 0: reshape(c); break;
  case 1: flatten(c); break;
  case 2: squeeze(c); break;
  case 3: unsqueeze(c); break;
  case 4: transpose(c); break;
  case 5: slice(c); break;
  case 6: split(c); break;
  case 7: concat(c); break;
  case 8: expand(c); break;
  case 9: tile(c); break;
  case 10: pad(c); break;
  case 11: gather(c); break;
  case 12: where(c); break;
  case 13: choose(c); break;
  case 14: shape(c); break;
  case 15: set_integer(output(c, 0, 0, 0), 0, elements(input(c, 0))); break;
  default: __builtin_trap();
  }
}
