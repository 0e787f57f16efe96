// This file chooses a token from the logits of one row. Among equal logits, the lower token counts as more likely.

typedef struct {
  const f32 *logits; // They are followed by -infinity up to a whole strip.
  u32 best;
  u32 candidates, unranked; // The heap has the unranked candidates. The others follow it, with the most likely one last.
} Distribution;

// read_logits returns false if a logit is not a number, or so large that differences could overflow.
static KERNEL int read_logits(Distribution *d, f32 *logits) {
  u32 n = stride_of(&model->logits);
  m4 largest = {0};
  ONCE for (u32 i = 0; i < n; i += 4) largest = higher(largest, magnitude_bits(LOAD(logits + i)));
  if (highest_lane(largest) > ((m4)EVERY(1e30f))[0]) return 0;
  for (u32 i = model->vocabulary; i < n; i++) logits[i] = -__builtin_inff();
  v4 top = LOAD(logits);
  ONCE for (u32 i = 4; i < n; i += 4) top = most(top, LOAD(logits + i));
  top = most(top, __builtin_shufflevector(top, top, 2, 3, 0, 1));
  top = most(top, __builtin_shufflevector(top, top, 1, 0, 3, 2));
  *d = (Distribution){.logits = logits};
  ONCE while (__builtin_wasm_all_true_i32x4(LOAD(logits + d->best) != top)) d->best += 4;
  ONCE while (logits[d->best] != top[0]) d->best++;
  return 1;
}

// weigh sets the buffer "weights" to the numerators of the softmax, and returns their sum.
static KERNEL f64 weigh(const Distribution *d, f32 temperature) {
  f32 top = d->logits[d->best], *weights = BUFFER(weights);
  f64 total = 0;
  ONCE for (u32 strip = 0, n = stride_of(&model->logits); strip < n; strip += STRIP) {
    v4 sum = EVERY(0.f);
    FULLY for (u32 k = 0; k < STRIP; k += 4) {
      v4 w = exponential((LOAD(d->logits + strip + k) - top) / temperature);
      STORE(weights + strip + k, w);
      sum += w;
    }
    total += (f64)(sum[0] + sum[1]) + (f64)(sum[2] + sum[3]);
  }
  return total;
}

#define HEAP ((u32 *)BUFFER(heap))

static inline int is_likelier(const f32 *logits, u32 a, u32 b) { return logits[a] > logits[b] || (logits[a] == logits[b] && a < b); }

static void sift_down(const Distribution *d, u32 at) {
  u32 *heap = HEAP, token = heap[at];
  for (u32 child; (child = 2 * at + 1) < d->unranked; at = child) {
    if (child + 1 < d->unranked && is_likelier(d->logits, heap[child + 1], heap[child])) child++;
    if (!is_likelier(d->logits, heap[child], token)) break;
    heap[at] = heap[child];
  }
  heap[at] = token;
}

// collect makes the tokens with at least the given logit the candidates.
static KERNEL void collect(Distribution *d, f32 lowest) {
  u32 *heap = HEAP, n = 0;
  ONCE for (u32 i = 0, end = model->vocabulary; i < end; i++) if (d->logits[i] >= lowest) heap[n++] = i;
  d->candidates = d->unranked = n;
  for (u32 at = n / 2; at--;) sift_down(d, at);
}

// collect_best collects at least the k most likely tokens. Each of k parts of the vocabulary has one with at least that logit.
static KERNEL void collect_best(Distribution *d, u32 k) {
  f32 lowest = __builtin_inff();
  for (u32 part = 0, size = model->vocabulary / k; part < k; part++) {
    f32 top = -__builtin_inff();
    ONCE for (const f32 *x = d->logits + part * size, *end = x + size; x < end; x++) top = *x > top ? *x : top;
    lowest = top < lowest ? top : lowest;
  }
  collect(d, lowest);
}

// ranked returns the candidate that has i more likely ones.
static u32 ranked(Distribution *d, u32 i) {
  while (d->candidates - d->unranked <= i) {
    u32 first = HEAP[0];
    HEAP[0] = HEAP[--d->unranked];
    sift_down(d, 0);
    HEAP[d->unranked] = first;
  }
  return HEAP[d->candidates - 1 - i];
}

static inline u64 mix_bits(u64 z) { // the finaliser of SplitMix64
  z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
  z = (z ^ z >> 27) * 0x94d049bb133111eb;
  return z ^ z >> 31;
}

// uniform returns the random number for a position, from 0 to just below 1.
static f64 uniform(u64 seed, u32 position) {
  const u64 increment = 0x9e3779b97f4a7c15;
  return (f64)(i64)(mix_bits(mix_bits(seed + increment) + (position + 1) * increment) >> 11) * 0x1p-53;
}

static KERNEL u32 sample_from_all(const Distribution *d, f64 goal) {
  const f32 *weights = BUFFER(weights);
  f64 sum = 0;
  ONCE for (u32 i = 0, end = model->vocabulary; i < end; i++) if ((sum += weights[i]) > goal) return i;
  return d->best; // This sum is rounded differently from the total.
}

static u32 sample_token(Distribution *d, f32 temperature, u32 top_k, f32 top_p, f64 random) {
  if (temperature == 0) return d->best;
  const f32 *weights = BUFFER(weights);
  f64 total = weigh(d, temperature);
  u32 count = top_k;
  if (top_k && top_k < model->vocabulary) {
    collect_best(d, top_k);
    total = 0;
    for (u32 i = 0; i < count; i++) total += weights[ranked(d, i)];
  } else if (top_p < 1) { // The tokens below this logit together have less than the share that top_p leaves out.
    collect(d, d->logits[d->best] + temperature * log((1.0 - top_p) * total / model->vocabulary));
    count = d->candidates;
  } else {
    return sample_from_all(d, random * total);
  }
  f64 kept = 0, sum = 0;
  u32 n = 0;
  do kept += weights[ranked(d, n++)];
  while (n < count && kept < top_p * total);
  for (u32 i = 0; i < n; i++) if ((sum += weights[ranked(d, i)]) > random * kept) return ranked(d, i);
  return d->best;
}
