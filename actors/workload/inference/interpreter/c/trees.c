// The general step for tree ensembles. The type forest in plan/forest.go builds its tables.
#include "ml.h"

// A reference is the index of a branch times two, or that of a leaf's first vote times two plus one.
typedef struct __attribute__((packed, aligned(4))) {
  u32 test;    // the feature times 16, plus one bit for each outcome of the comparison that is true
  u32 next[2]; // references to follow if the test is false and true
  f64 threshold;
} Branch;

// The votes of a leaf are consecutive. A leaf without votes has one for an unused last target.
typedef struct __attribute__((packed, aligned(4))) {
  u32 target; // times two, plus one in the last vote of a leaf
  f64 weight;
} Vote;

// The order is that of aggregateFunctions in plan/trees.go.
enum { AVERAGE, SUM, MINIMUM, MAXIMUM };

typedef struct {
  f64 *scores;
  u8 *voted; // whether a leaf has voted for the target
  u32 targets;
  int single; // sums are rounded to float32
} Tally;

// rounded rounds a sum as onnxruntime does. That decides the label when a forest is evenly split.
static inline f64 rounded(const Tally *t, f64 x) { return t->single ? (f32)x : x; }

static KERNEL void collect_votes(const Call *c, const f64 *features, Tally t) {
  const u32 *roots = element(input(c, 1), 0), trees = input(c, 1)->dims[0], aggregate = parameter(c, 1);
  const Branch *branches = element(input(c, 2), 0);
  const Vote *votes = element(input(c, 3), 0);
  ONCE for (u32 i = 0; i <= t.targets; i++) t.scores[i] = 0, t.voted[i] = 0;
  for (u32 tree = 0; tree < trees; tree++) {
    u32 at = roots[tree];
    while (!(at & 1)) {
      const Branch *b = branches + at / 2;
      f64 x = features[b->test / 16];
      at = b->next[b->test >> ((x <= b->threshold) + 2 * (x >= b->threshold)) & 1];
    }
    for (const Vote *v = votes + at / 2;; v++) {
      u32 i = v->target / 2;
      if (aggregate <= SUM) t.scores[i] = rounded(&t, t.scores[i] + v->weight);
      else if (!t.voted[i] || (aggregate == MINIMUM ? v->weight < t.scores[i] : v->weight > t.scores[i])) t.scores[i] = v->weight;
      t.voted[i] = 1;
      if (v->target & 1) break;
    }
  }
  if (aggregate == AVERAGE) for (u32 i = 0; i < t.targets; i++) t.scores[i] = rounded(&t, t.scores[i] / trees);
}

static void add_base_values(Tally *t, const Tensor *base) {
  for (u32 i = 0; i < base->dims[0]; i++) t->scores[i] = rounded(t, t->scores[i] + get_real(base, i));
}

// clear_unvoted discards the base values of targets without a vote. onnxruntime does so, except in
// classifiers with more than two classes.
static void clear_unvoted(Tally *t) {
  ONCE for (u32 i = 0; i < t->targets; i++) if (!t->voted[i]) t->scores[i] = 0;
}

// finish_multiclass returns the best of the classes that have a vote or a base value.
static u32 finish_multiclass(Tally *t, const Tensor *base) {
  add_base_values(t, base);
  u32 best = t->targets;
  for (u32 i = 0; i < t->targets; i++)
    if ((t->voted[i] || i < base->dims[0]) && (best == t->targets || t->scores[i] > t->scores[best])) best = i;
  return best == t->targets ? 0 : best;
}

// finish_binary applies onnxruntime's rules for two classes, on which the exporters rely: the votes
// for the first class are the score of the second unless that has votes of its own. It returns the
// class, and resets the completion if both scores are present.
static u32 finish_binary(Tally *t, const Tensor *base, u32 *completion) {
  if (base->dims[0] == 2 && t->voted[1]) t->scores[1] = rounded(t, t->scores[0] + get_real(base, 1)), t->scores[0] = -t->scores[1];
  else add_base_values(t, base);
  u32 class = t->scores[t->voted[1]] > (*completion == COMPLEMENT ? 0.5 : 0);
  if (base->dims[0] == 2 || t->voted[1]) *completion = ALL_SCORES, clear_unvoted(t);
  return class;
}

// The inputs are the features, roots, branches, votes, base values and, for a classifier, labels.
// The parameters are the number of targets, the aggregate function, the transform and the
// completion. The outputs are the scores and the label.
void tree_ensemble(const Call *c) {
  const Tensor *x = input(c, 0), *base = input(c, 4), *labels = input(c, 5);
  u32 rows = x->dims[0], n = x->dims[1], targets = parameter(c, 0);
  const Tensor *y = output_matrix(c, 0, rows, targets), *label = labels ? output(c, 1, 1, &rows) : 0;
  f64 *features = scratch_reals(n);
  Tally t = {scratch_reals(targets + 1), scratch(targets + 1), targets, x->type == FLOAT32};
  for (u32 row = 0; row < rows; row++) {
    for (u32 i = 0; i < n; i++) features[i] = get_real(x, row * n + i);
    collect_votes(c, features, t);
    u32 completion = parameter(c, 3);
    if (label) {
      copy_elements(label, row, labels, targets == 2 ? finish_binary(&t, base, &completion) : finish_multiclass(&t, base), 1);
    } else {
      add_base_values(&t, base);
      if (targets > 1) clear_unvoted(&t);
    }
    write_scores(y, row, t.scores, completion, parameter(c, 2));
  }
}
