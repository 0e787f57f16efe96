// General steps for support vector machines and for distances between rows.
#include "ml.h"

// The order is that of the constants of type kernelFunction in plan/svm.go.
enum { LINEAR, POLYNOMIAL, SIGMOID, RBF, SQUARED_DISTANCE, DISTANCE };

// compare_rows returns the dot product of row i of x and row j of z, or their squared distance.
static f64 compare_rows(const Tensor *x, u32 i, const Tensor *z, u32 j, int distance) {
  u32 n = x->dims[1], k = 0;
  f64 sum = 0;
  if (x->type == FLOAT64) {
    const f64 *p = element(x, i * n), *q = element(z, j * n);
    ONCE for (; k < n; k++) sum += distance ? (p[k] - q[k]) * (p[k] - q[k]) : p[k] * q[k];
    return sum;
  }
  const f32 *p = element(x, i * n), *q = element(z, j * n);
  v4 sums = {0};
  for (; k + 4 <= n; k += 4) {
    v4 a = LOAD(p + k), b = LOAD(q + k);
    sums += distance ? (a - b) * (a - b) : a * b;
  }
  ONCE for (; k < n; k++) sum += distance ? (p[k] - q[k]) * (p[k] - q[k]) : p[k] * q[k];
  return sum + sums[0] + sums[1] + sums[2] + sums[3];
}

// The inputs are two matrices, and then gamma, coef0 and the degree in one tensor. The parameter is
// the function, which the step computes for each pair of rows.
void kernel_values(const Call *c) {
  const Tensor *x = input(c, 0), *z = input(c, 1), *settings = input(c, 2);
  u32 rows = x->dims[0], n = z->dims[0], function = parameter(c, 0);
  const Tensor *y = output_matrix(c, 0, rows, n);
  f64 gamma = get_real(settings, 0), shift = get_real(settings, 1), degree = get_real(settings, 2);
  for (u32 i = 0; i < rows; i++) for (u32 j = 0; j < n; j++) {
    f64 v = compare_rows(x, i, z, j, function >= RBF);
    switch (function) {
    case POLYNOMIAL: v = pow(gamma * v + shift, degree); break;
    case SIGMOID: v = tanh(gamma * v + shift); break;
    case RBF: v = exp(-gamma * v); break;
    case DISTANCE: v = __builtin_sqrt(v); break;
    }
    set_real(y, i * n + j, v);
  }
}

enum { COUPLING_ROUNDS = 100 }; // couplingRounds in plan/svm.go

static KERNEL f64 dot(const f64 *x, const f64 *z, u32 n) {
  f64 sum = 0;
  ONCE for (u32 i = 0; i < n; i++) sum += x[i] * z[i];
  return sum;
}

// couple finds the probabilities p that minimise p'Qp, with the second method in Wu, Lin and Weng,
// "Probability estimates for multi-class classification by pairwise coupling". It stops at libsvm's
// tolerance, so that it returns the same approximation. It overwrites qp.
static KERNEL void couple(const f64 *q, f64 *p, f64 *qp, u32 n) {
  ONCE for (u32 i = 0; i < n; i++) p[i] = 1.0 / n;
  for (u32 round = 0; round < COUPLING_ROUNDS; round++) {
    for (u32 i = 0; i < n; i++) qp[i] = dot(q + i * n, p, n);
    f64 objective = dot(p, qp, n);
    int converged = 1;
    ONCE for (u32 i = 0; i < n; i++) converged &= __builtin_fabs(qp[i] - objective) < 0.005 / n;
    if (converged) return;
    for (u32 i = 0; i < n; i++) {
      const f64 *row = q + i * n;
      f64 step = (dot(p, qp, n) - qp[i]) / row[i];
      p[i] += step;
      ONCE for (u32 j = 0; j < n; j++) p[j] /= 1 + step, qp[j] = (qp[j] + step * row[j]) / (1 + step);
    }
  }
}

// add_pair adds to Q that class i beats class j with the probability r.
static void add_pair(f64 *q, u32 n, u32 i, u32 j, f64 r) {
  r = r < 1e-7 ? 1e-7 : r > 1 - 1e-7 ? 1 - 1e-7 : r;
  q[i * n + i] += (1 - r) * (1 - r), q[j * n + j] += r * r;
  q[i * n + j] = q[j * n + i] = -r * (1 - r);
}

static KERNEL f64 weighted_sum(const f32 *weights, const f32 *values, const i64 *range) {
  f64 sum = 0;
  ONCE for (u32 i = range[0], end = range[1]; i < end; i++) sum += weights[i] * values[i];
  return sum;
}

// pairwise_vote runs one classifier for each pair of classes. The inputs are the kernel values, the
// coefficients, the bounds of each class's support vectors, rho, the labels, and optionally prob_a
// and prob_b. The parameters are the number of scores, the transform and the completion. The outputs
// are the scores and the label.
void pairwise_vote(const Call *c) {
  const Tensor *x = input(c, 0), *rho = input(c, 3), *labels = input(c, 4), *slope = input(c, 5), *shift = input(c, 6);
  const f32 *coefficients = element(input(c, 1), 0);
  const i64 *bounds = element(input(c, 2), 0);
  u32 rows = x->dims[0], vectors = x->dims[1], n = labels->dims[0];
  const Tensor *y = output_matrix(c, 0, rows, parameter(c, 0)), *label = output(c, 1, 1, &rows);
  f64 *scores = scratch_reals(n * n), *q = scratch_reals(n * n), *votes = scratch_reals(n);
  for (u32 row = 0; row < rows; row++) {
    const f32 *values = element(x, row * vectors);
    __builtin_memset(q, 0, n * n * sizeof *q), __builtin_memset(votes, 0, n * sizeof *votes);
    for (u32 i = 0, pair = 0; i < n; i++) for (u32 j = i + 1; j < n; j++, pair++) {
      f64 s = weighted_sum(coefficients + (j - 1) * vectors, values, bounds + i) + weighted_sum(coefficients + i * vectors, values, bounds + j);
      scores[pair] = s += get_real(rho, pair);
      votes[s > 0 ? i : j]++;
      if (slope) add_pair(q, n, i, j, logistic(-(s * get_real(slope, pair) + get_real(shift, pair))));
    }
    copy_elements(label, row, labels, first_largest(votes, n), 1);
    if (slope) couple(q, scores, votes, n);
    write_scores(y, row, scores, parameter(c, 2), parameter(c, 1));
  }
}
