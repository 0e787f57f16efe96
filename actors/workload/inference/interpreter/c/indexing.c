// General steps that read or write elements by their position. Their inputs are those of the ONNX
// operator.
#include "tensor.h"

// index_at reads element i of a tensor of int32 or int64, which are both stored in 64 bits.
static inline u32 index_at(const Tensor *indices, u32 i, u32 size) {
  i64 index = ((const i64 *)(NUMBERS + indices->at))[i];
  return (u64)index < size ? index : checked_index(index, size);
}

static u32 tuple_length(const Tensor *x, const Tensor *indices, u32 batch_axes) {
  if (batch_axes >= indices->rank || batch_axes > x->rank) fail("the indices have only %d axes, and the data has %d", indices->rank, x->rank);
  u32 n = indices->dims[indices->rank - 1];
  if (n > x->rank - batch_axes) fail("each index has %d values, but there are %d axes to index", n, x->rank - batch_axes);
  return n;
}

// slice_number returns the position of the slice of x that index tuple i selects in a batch.
static u32 slice_number(const Tensor *x, u32 batch_axes, u32 batch, const Tensor *indices, u32 i) {
  u32 n = indices->dims[indices->rank - 1];
  for (u32 j = 0; j < n; j++) batch = batch * x->dims[batch_axes + j] + index_at(indices, i * n + j, x->dims[batch_axes + j]);
  return batch;
}

static KERNEL void gather_slices(const Call *c) { // the parameter is batch_dims
  const Tensor *x = input(c, 0), *indices = input(c, 1);
  u32 batch_axes = parameter(c, 0), indexed = batch_axes + tuple_length(x, indices, batch_axes), rank = 0, dims[2 * MAX_RANK];
  for (u32 a = 0; a < batch_axes; a++)
    if (x->dims[a] != indices->dims[a]) fail("the data has a batch axis of size %d, but that of the indices has size %d", x->dims[a], indices->dims[a]);
  for (u32 a = 0; a + 1 < indices->rank; a++) dims[rank++] = indices->dims[a];
  u32 tuples = product(dims, 0, rank), per_batch = product(dims, batch_axes, rank), row = product(x->dims, indexed, x->rank);
  for (u32 a = indexed; a < x->rank; a++) dims[rank++] = x->dims[a];
  const Tensor *y = output(c, 0, rank, dims);
  for (u32 i = 0; i < tuples; i++) copy_elements(y, i * row, x, slice_number(x, batch_axes, i / per_batch, indices, i) * row, row);
}

// walk_elements returns a walk over the shape to which the indices and the tensor shape, which may
// be null, broadcast. It tracks the offset in the indices, and that in x without the given axis.
static Walk walk_elements(const Tensor *x, const Tensor *indices, const Tensor *shape, u32 axis) {
  Walk w = broadcast_walk(indices, shape, 0);
  if (w.rank != x->rank) fail("the indices have %d axes, but the data has %d", w.rank, x->rank);
  for (u32 a = 0; a < w.rank; a++)
    if (a != axis && w.dims[a] > x->dims[a]) fail("the indices have an axis of size %d, but that of the data has size %d", w.dims[a], x->dims[a]);
  row_major(w.strides[1], x);
  w.strides[1][axis] = 0;
  return w;
}

// The parameter is the axis. Input 2, if it is present, is a shape to which the indices are
// broadcast.
static KERNEL void gather_elements(const Call *c) {
  const Tensor *x = input(c, 0), *indices = input(c, 1), *sizes = input(c, 2);
  Tensor shape = {.rank = sizes ? elements(sizes) : 0};
  for (u32 a = 0; a < shape.rank; a++) shape.dims[a] = get_integer(sizes, a);
  u32 axis = checked_axis(parameter(c, 0), x->rank), size = x->dims[axis], stride = product(x->dims, axis + 1, x->rank);
  Walk w = walk_elements(x, indices, &shape, axis);
  const Tensor *y = output(c, 0, w.rank, w.dims);
  u32 row = w.dims[--w.rank], index_step = w.strides[0][w.rank], data_step = w.strides[1][w.rank];
  for (u32 i = 0, n = elements(y); i < n; i += row, advance(&w)) for (u32 j = 0; j < row; j++)
    copy_elements(y, i + j, x, w.at[1] + j * data_step + index_at(indices, w.at[0] + j * index_step, size) * stride, 1);
}

enum { REPLACE, ADD, MULTIPLY, MAXIMUM, MINIMUM }; // scatterReductions in plan/indexing.go

// update combines n elements of y with those of updates.
static KERNEL void update(u32 how, const Tensor *y, u32 i, const Tensor *updates, u32 j, u32 n) {
  if (how == REPLACE) return copy_elements(y, i, updates, j, n);
  for (; n--; i++, j++) {
    if (is_real(y->type)) {
      f64 old = get_real(y, i), new = get_real(updates, j);
      set_real(y, i, how == ADD ? old + new : how == MULTIPLY ? old * new : (how == MAXIMUM ? old > new : old < new) ? old : new);
    } else {
      i64 old = get_integer(y, i), new = get_integer(updates, j);
      int less = y->type == UINT64 ? (u64)old < (u64)new : old < new;
      set_integer(y, i, how == ADD ? old + new : how == MULTIPLY ? old * new : less == (how == MINIMUM) ? old : new);
    }
  }
}

static const Tensor *output_copy(const Call *c, const Tensor *x) {
  const Tensor *y = output(c, 0, x->rank, x->dims);
  copy_elements(y, 0, x, 0, elements(x));
  return y;
}

// check_updates fails unless the axes of updates from the given one on begin with the n sizes.
static void check_updates(const Tensor *updates, u32 first, const u32 *dims, u32 n) {
  for (u32 a = 0; a < n; a++)
    if (updates->dims[first + a] != dims[a]) fail("the updates have an axis of size %d, want %d", updates->dims[first + a], dims[a]);
}

static KERNEL void scatter_slices(const Call *c) { // the parameter is the reduction
  const Tensor *x = input(c, 0), *indices = input(c, 1), *updates = input(c, 2);
  u32 indexed = tuple_length(x, indices, 0), outer = indices->rank - 1, inner = x->rank - indexed;
  if (updates->rank != outer + inner) fail("the updates have %d axes, want %d", updates->rank, outer + inner);
  check_updates(updates, 0, indices->dims, outer);
  check_updates(updates, outer, x->dims + indexed, inner);
  const Tensor *y = output_copy(c, x);
  u32 tuples = product(indices->dims, 0, outer), row = product(x->dims, indexed, x->rank), how = parameter(c, 0);
  for (u32 i = 0; i < tuples; i++) update(how, y, slice_number(x, 0, 0, indices, i) * row, updates, i * row, row);
}

static KERNEL void scatter_elements(const Call *c) { // the parameters are the reduction and the axis
  const Tensor *x = input(c, 0), *indices = input(c, 1), *updates = input(c, 2);
  u32 axis = checked_axis(parameter(c, 1), x->rank), stride = product(x->dims, axis + 1, x->rank), how = parameter(c, 0);
  Walk w = walk_elements(x, indices, 0, axis);
  if (updates->rank != w.rank) fail("the updates have %d axes, want %d", updates->rank, w.rank);
  check_updates(updates, 0, w.dims, w.rank);
  const Tensor *y = output_copy(c, x);
  for (u32 i = 0, n = elements(indices); i < n; i++, advance(&w)) update(how, y, w.at[1] + index_at(indices, i, x->dims[axis]) * stride, updates, i, 1);
}

static KERNEL void cumulative_sum(const Call *c) { // the parameters are exclusive and reverse
  const Tensor *x = input(c, 0), *y = output(c, 0, x->rank, x->dims);
  u32 a = checked_axis(single_integer(input(c, 1)), x->rank), exclusive = parameter(c, 0), reverse = parameter(c, 1);
  u32 outer = product(x->dims, 0, a), n = x->dims[a], inner = product(x->dims, a + 1, x->rank), step = reverse ? -inner : inner;
  for (u32 i = 0; i < outer && n; i++) for (u32 j = 0; j < inner; j++) {
    u32 at = (i * n + (reverse ? n - 1 : 0)) * inner + j;
    if (exclusive) set_integer(y, at, 0);
    else copy_elements(y, at, x, at, 1);
    for (u32 k = 1; k < n; k++, at += step) {
      u32 term = exclusive ? at : at + step;
      if (is_real(x->type)) set_real(y, at + step, get_real(y, at) + get_real(x, term));
      else set_integer(y, at + step, get_integer(y, at) + get_integer(x, term));
    }
  }
}

static u32 count_non_zero(const Tensor *x, u32 n) {
  u32 count = 0;
  for (u32 i = 0; i < n; i++) count += get_real(x, i) != 0;
  return count;
}

static KERNEL void non_zero(const Call *c) {
  const Tensor *x = input(c, 0);
  u32 rank = x->rank ? x->rank : 1, count = count_non_zero(x, elements(x)); // onnxruntime treats a scalar as a vector
  const Tensor *y = output(c, 0, 2, (u32[]){rank, count});
  for (u32 i = 0, found = 0; found < count; i++) {
    if (get_real(x, i) == 0) continue;
    for (u32 a = rank, rest = i; a--; rest /= a ? x->dims[a] : 1) set_integer(y, a * count + found, a ? rest % x->dims[a] : rest);
    found++;
  }
}

static KERNEL void compress(const Call *c) { // the parameters are whether to flatten, and the axis
  Tensor x = *input(c, 0);
  if (parameter(c, 0)) x.dims[0] = elements(&x), x.rank = 1;
  const Tensor *which = input(c, 1);
  u32 a = checked_axis(parameter(c, 1), x.rank), size = x.dims[a], n = elements(which) < size ? elements(which) : size;
  u32 outer = product(x.dims, 0, a), row = product(x.dims, a + 1, x.rank), to = 0;
  x.dims[a] = count_non_zero(which, n);
  const Tensor *y = output(c, 0, x.rank, x.dims);
  for (u32 i = 0; i < outer; i++) for (u32 j = 0; j < n; j++)
    if (get_real(which, j) != 0) copy_elements(y, to, &x, (i * size + j) * row, row), to += row;
}

static KERNEL void one_hot(const Call *c) { // the parameter is the axis
  const Tensor *indices = input(c, 0), *values = input(c, 2);
  i64 depth = single_integer(input(c, 1));
  if (depth < 1 || depth > MAX_ELEMENTS) fail("the depth is %d, but must be 1 to %d", depth, MAX_ELEMENTS);
  if (elements(values) != 2) fail("there are %d values, but there must be two: off and on", elements(values));
  u32 axis = checked_axis(parameter(c, 0), indices->rank + 1), dims[MAX_RANK + 1], inner = product(indices->dims, axis, indices->rank);
  for (u32 a = 0; a <= indices->rank; a++) dims[a] = a == axis ? depth : indices->dims[a - (a > axis)];
  const Tensor *y = output(c, 0, indices->rank + 1, dims);
  for (u32 i = 0, n = elements(y); i < n; i++) copy_elements(y, i, values, 0, 1);
  for (u32 i = 0, n = elements(indices); i < n; i++) {
    i64 index = get_integer(indices, i);
    if (index < 0) index += depth;
    if (index >= 0 && index < depth) copy_elements(y, (i / inner * depth + index) * inner + i % inner, values, 1, 1);
  }
}

static KERNEL void triangle(const Call *c) { // the parameter is upper
  const Tensor *x = input(c, 0);
  if (x->rank < 2) fail("the input has %d axes, want at least two", x->rank);
  i64 k = input(c, 1) ? single_integer(input(c, 1)) : 0;
  const Tensor *y = output_copy(c, x);
  u32 rows = x->dims[x->rank - 2], columns = x->dims[x->rank - 1], upper = parameter(c, 0);
  for (u32 at = 0, n = elements(x); at < n;) for (i64 i = 0; i < rows; i++) for (i64 j = 0; j < columns; j++, at++)
    if (upper ? j - i < k : j - i > k) set_integer(y, at, 0);
}

void indexing(const Call *c) {
  switch (c->op & 255) {
  case 0: gather_slices(c); break;
  case 1: gather_elements(c); break;
  case 2: scatter_slices(c); break;
  case 3: scatter_elements(c); break;
  case 4: cumulative_sum(c); break;
  case 5: non_zero(c); break;
  case 6: compress(c); break;
  case 7: one_hot(c); break;
  case 8: triangle(c); break;
  default: __builtin_trap();
  }
}
