// The general steps for the operators of ai.onnx.ml. The planner has checked their tables, and the
// first input of a model is a matrix with one row of features per prediction.
#pragma once
#include "tensor.h"

// The order is that of postTransforms in plan/scores.go.
enum { NO_TRANSFORM, LOGISTIC, SOFTMAX, SOFTMAX_ZERO, PROBIT };
// A binary classifier may compute only the score s of its second class. That of the first is then
// 1 - s or -s.
enum { ALL_SCORES, COMPLEMENT, NEGATION };

// write_scores completes and transforms the scores, and stores them as a row of y. The array must
// be as long as that row.
void write_scores(const Tensor *y, u32 row, f64 *scores, u32 completion, u32 transform);

void tree_ensemble(const Call *c), kernel_values(const Call *c), pairwise_vote(const Call *c);

static inline const Tensor *output_matrix(const Call *c, u32 i, u32 rows, u32 columns) { return output(c, i, 2, (u32[]){rows, columns}); }
static inline f64 *scratch_reals(u64 n) { return scratch(n * sizeof(f64)); }
static inline f64 logistic(f64 x) { return 1 / (1 + exp(-x)); }

// first_largest returns the index of the first of the largest numbers.
static inline u32 first_largest(const f64 *x, u32 n) {
  u32 best = 0;
  ONCE for (u32 i = 1; i < n; i++) if (x[i] > x[best]) best = i;
  return best;
}
