// This file computes the layers of a language model; see plan/decoder.go. Products, softmaxes and activations are steps, so that
// a native worker can compute them. They are queued until a result is needed, because each call of that worker takes microseconds.
//
// Each row is one position of one text. Its bits depend only on that text's tokens up to the position.
enum { MAX_ROWS = 64, MAX_TEXTS = 16, MAX_ROTATED = 512, QUEUE_WORDS = 96 };

typedef struct { u32 format, at, terms, strips, bias; } Matrix; // An address of 0 means that there is no such vector.
typedef struct {
  u32 attention_gain, query_gain, key_gain, hidden_gain;
  Matrix query, key, value, output, gate, up, down;
} Layer;

typedef struct {
  u32 queue[QUEUE_WORDS]; // A native worker takes only steps that lie before the working memory.
  u32 width, hidden, heads, groups, head_size, vocabulary, layer_count;
  f32 epsilon;
  struct {
    u32 size, in_halves, factors, yarn_context; // in_halves pairs element i with i + size / 2 instead of its neighbour.
    f32 base, stretch, magnitude;
  } rotation;
  u32 gain, piece_ends, piece_bytes, end_flags;
  Matrix embedding, logits;
  struct { u32 state, normal, blocks, query, key, value, mixed, angles, logits, weights, heap, texts; } at;
  u32 position_words; // the memory of a text for each of its positions
  Layer layers[];
} Decoder;

// A Context is the memory of one text. For each layer and group, the cache has the keys and then the values, as float16 weights
// of a Project step. All its numbers are finite, so those of an earlier text are harmless where their probability is 0.
typedef struct {
  u32 *tokens;
  f32 *scores, *probabilities, *cache;
  u32 computed;   // the number of positions in the cache
  int overflowed; // A number has left its range, so the cache is wrong.
} Context;

typedef struct { Context *context; u32 at; } Row;

static Decoder *model;
static u32 capacity; // the positions of each Context; a multiple of STRIP
static struct { u32 steps, words; } queued;
static f64 frequencies[MAX_ROTATED / 2];

#define BUFFER(name) (NUMBERS + model->at.name)
static inline u32 address_of(const f32 *p) { return ((u32)p - PLAN) / 4; } // A difference of pointers would end at 2 GiB.
static inline u32 stride_of(const Matrix *m) { return m->strips * STRIP; } // between the rows of its result
static inline u32 value_columns(void) { return round_up(model->head_size, STRIP); }
static inline u32 key_words(void) { return capacity * model->head_size / 2; }
static inline u32 group_words(void) { return key_words() + capacity * value_columns() / 2; }
static inline f32 *keys_of(const Context *c, u32 layer, u32 group) { return c->cache + (layer * model->groups + group) * group_words(); }

static void run_queue(void) {
  if (queued.steps) run_steps(model->queue, queued.steps);
  queued.steps = queued.words = 0;
}

static INLINE void queue_step(u32 code, const void *arguments, u32 bytes) {
  if (queued.words + 2 + bytes / 4 > QUEUE_WORDS) run_queue();
  u32 *step = model->queue + queued.words;
  step[0] = code;
  step[1] = bytes / 4;
  __builtin_memcpy(step + 2, arguments, bytes);
  queued.words += 2 + bytes / 4;
  queued.steps++;
}

static inline m4 magnitude_bits(v4 x) { return (m4)x & 0x7fffffff; } // They order a NaN after infinity.
static inline m4 higher(m4 a, m4 b) { return __builtin_elementwise_max(a, b); }
static inline i32 highest_lane(m4 x) { return __builtin_reduce_max(x); }

// quantize rounds blocks to 16 bits, which the CPU's products take anyway.
static KERNEL void quantize(Block *b, const f32 *x, u32 count) {
  ONCE for (; count; count--, b++, x += BLOCK) {
    m4 top = {0}, sum = {0};
    FULLY for (int i = BLOCK - 4; i >= 0; i -= 4) top = higher(top, magnitude_bits(LOAD(x + i)));
    f32 largest = ((v4)((m4){0} + highest_lane(top)))[0], factor = largest > 1e-30f ? 32767 / largest : 0;
    FULLY for (int i = BLOCK - 8; i >= 0; i -= 8) {
      m4 low = (m4)(LOAD(x + i) * factor + 0x1.8p23f) - 0x4b400000, high = (m4)(LOAD(x + i + 4) * factor + 0x1.8p23f) - 0x4b400000;
      sum += low + high;
      *(signed_shorts *)(b->q + i) = __builtin_wasm_narrow_s_i16x8_i32x4(low, high);
    }
    b->scale = largest / 32767;
    b->sum = b->scale * (f32)(i32)((u32)sum[0] + sum[1] + sum[2] + sum[3]);
  }
}

// An Input is the rows in the buffer "normal". They are quantised when the first product needs that.
typedef struct { u32 rows; int has_blocks; } Input;

static KERNEL void add_vector(f32 *y, const f32 *x, u32 n) {
  ONCE for (u32 i = 0; i < n; i += 4) STORE(y + i, LOAD(y + i) + LOAD(x + i));
}

// apply may leave the product in the queue.
static void apply(const Matrix *m, Input *x, f32 *y) {
  if (is_quantized(m->format) && !x->has_blocks) {
    run_queue();
    quantize((Block *)BUFFER(blocks), BUFFER(normal), x->rows * m->terms / BLOCK);
    x->has_blocks = 1;
  }
  Project p = {
    .format = m->format, .x = is_quantized(m->format) ? model->at.blocks : model->at.normal, .w = m->at, .y = address_of(y),
    .rows = x->rows, .terms = m->terms, .strips = m->strips, .count = 1, .stride = strip_words(m->format, m->terms),
  };
  queue_step(PROJECT, &p, sizeof p);
  if (!m->bias) return;
  run_queue();
  for (u32 r = 0; r < x->rows; r++) add_vector(y + r * stride_of(m), NUMBERS + m->bias, stride_of(m));
}

// normalize divides by the root mean square. It returns false if that is not finite, because the result would then be zeros.
static KERNEL int normalize(f32 *y, const f32 *x, u32 gain, u32 n) {
  v4 sum = EVERY(0.f);
  ONCE for (u32 i = 0; i < n; i += 4) sum += LOAD(x + i) * LOAD(x + i);
  f32 mean = ((sum[0] + sum[1]) + (sum[2] + sum[3])) / n + model->epsilon, factor = 1 / __builtin_sqrtf(mean);
  ONCE for (u32 i = 0; i < n; i += 4) STORE(y + i, LOAD(x + i) * factor * LOAD(NUMBERS + gain + i));
  return mean < __builtin_inff();
}

static Input normalize_state(const Row *rows, u32 first, u32 count, u32 gain) {
  u32 n = model->width;
  for (u32 r = 0; r < count; r++)
    rows[first + r].context->overflowed |= !normalize(BUFFER(normal) + r * n, BUFFER(state) + (first + r) * n, gain, n);
  return (Input){.rows = count};
}

static void add_to_state(const Matrix *m, u32 rows) {
  apply(m, &(Input){.rows = rows}, BUFFER(query));
  run_queue();
  for (u32 r = 0; r < rows; r++) add_vector(BUFFER(state) + r * model->width, BUFFER(query) + r * stride_of(m), model->width);
}

// yarn_pair returns the pair of elements that makes some turns within the original context.
static f64 yarn_pair(f64 turns) {
  return model->rotation.size * log(model->rotation.yarn_context / (turns * 6.283185307179586)) / (2 * log(model->rotation.base));
}

// set_frequencies divides each frequency by the stretch. YaRN keeps the high ones, and blends those in between.
static void set_frequencies(void) {
  u32 size = model->rotation.size;
  if (size > MAX_ROTATED) __builtin_trap();
  for (u32 i = 0; i < size / 2; i++) {
    f64 kept = 0, f = pow(model->rotation.base, -2.0 * i / size);
    if (model->rotation.factors) f /= NUMBERS[model->rotation.factors + i];
    if (model->rotation.yarn_context) {
      f64 low = __builtin_floor(yarn_pair(32)), high = __builtin_ceil(yarn_pair(1));
      low = low < 0 ? 0 : low;
      high = high > size - 1 ? size - 1 : high;
      f64 ramp = (i - low) / (high - low < 0.001 ? 0.001 : high - low);
      kept = ramp < 0 ? 1 : ramp > 1 ? 0 : 1 - ramp;
    }
    frequencies[i] = f * kept + f / model->rotation.stretch * (1 - kept);
  }
}

static void set_angles(f32 *angles, u32 position) {
  f64 magnitude = model->rotation.magnitude * (model->rotation.yarn_context ? 1 + 0.1 * log(model->rotation.stretch) : 1);
  for (u32 i = 0; i < model->rotation.size / 2; i++) {
    angles[2 * i] = cos(position * frequencies[i]) * magnitude;
    angles[2 * i + 1] = sin(position * frequencies[i]) * magnitude;
  }
}

static KERNEL void rotate(f32 *x, const f32 *angles) {
  u32 pairs = model->rotation.size / 2, next = model->rotation.in_halves ? 1 : 2, partner = model->rotation.in_halves ? pairs : 1;
  ONCE for (; pairs; pairs--, x += next, angles += 2) {
    f32 a = x[0], b = x[partner];
    x[0] = a * angles[0] - b * angles[1];
    x[partner] = a * angles[1] + b * angles[0];
  }
}

// to_float16 rounds to the nearest, and saturates.
static INLINE m4 to_float16(v4 x, Context *c) {
  m4 largest = (m4)EVERY(65504.f), a = magnitude_bits(x);
  c->overflowed |= highest_lane(a) > largest[0];
  a = __builtin_elementwise_min(a, largest);
  m4 normal = (a - (112 << 23) + 0xfff + (a >> 13 & 1)) >> 13, subnormal = (m4)((v4)a + 0.5f) - (m4)EVERY(0.5f);
  return (m4)choose(a < (113 << 23), (v4)subnormal, (v4)normal) | ((m4)x >> 16 & 0x8000);
}

static KERNEL void remember(Row row, f32 *group, const f32 *key, const f32 *value) {
  unsigned short *keys = (unsigned short *)group + row.at / STRIP * STRIP * model->head_size + row.at % STRIP;
  unsigned short *values = (unsigned short *)(group + key_words()) + row.at * STRIP;
  ONCE for (u32 i = 0; i < model->head_size; i += 4) {
    m4 k = to_float16(LOAD(key + i), row.context);
    FULLY for (u32 lane = 0; lane < 4; lane++) keys[(i + lane) * STRIP] = k[lane];
    *(four_shorts *)(values + i / STRIP * STRIP * capacity + i % STRIP) =
        __builtin_convertvector(to_float16(LOAD(value + i), row.context), four_shorts);
  }
}

// copy_cache copies the first n positions, and a few more.
static void copy_cache(Context *to, const Context *source, u32 n) {
  n = round_up(n, STRIP);
  for (u32 group = 0; group < model->layer_count * model->groups; group++) {
    f32 *y = to->cache + group * group_words();
    const f32 *x = source->cache + group * group_words();
    __builtin_memcpy(y, x, 2 * n * model->head_size);
    for (u32 at = key_words(); at < group_words(); at += capacity * STRIP / 2) __builtin_memcpy(y + at, x + at, 2 * n * STRIP);
  }
}

// attend mixes the values of a row's text up to its position. That length is rounded up to whole strips. The last steps stay in
// the queue. The next row may be remembered before they run, because its probability is 0.
static void attend(Row row, u32 layer, const f32 *query, f32 *y) {
  Context *c = row.context;
  u32 heads = model->heads, size = model->head_size, length = round_up(row.at + 1, STRIP);
  Project scores = {
    .format = AS_F16, .x = address_of(query), .w = address_of(keys_of(c, layer, 0)), .y = address_of(c->scores),
    .rows = heads / model->groups, .terms = size, .strips = length / STRIP, .count = model->groups, .stride = size * STRIP / 2, .step = group_words(),
  };
  queue_step(PROJECT, &scores, sizeof scores);
  run_queue();
  for (u32 h = 0; h < heads; h++) for (u32 i = row.at + 1; i < length; i++) c->scores[h * length + i] = -__builtin_inff();
  Softmax softmax = {.x = scores.y, .y = address_of(c->probabilities), .outer = heads, .n = length, .inner = 1};
  queue_step(SOFTMAX, &softmax, sizeof softmax);
  Project mix = {
    .format = AS_F16, .x = softmax.y, .w = scores.w + key_words(), .y = address_of(y),
    .rows = scores.rows, .terms = length, .strips = value_columns() / STRIP, .count = model->groups, .stride = capacity * STRIP / 2, .step = group_words(),
  };
  queue_step(PROJECT, &mix, sizeof mix);
}

// position_heads normalises and rotates the queries or keys of a row.
static void position_heads(Row row, f32 *x, u32 heads, u32 gain, const f32 *angles) {
  for (; heads; heads--, x += model->head_size) {
    if (gain) row.context->overflowed |= !normalize(x, x, gain, model->head_size);
    rotate(x, angles);
  }
}

static void attention(const Row *rows, u32 count, u32 layer) {
  const Layer *l = model->layers + layer;
  u32 size = model->head_size, all = model->heads * size;
  f32 scale = 1 / __builtin_sqrtf(size);
  Input x = normalize_state(rows, 0, count, l->attention_gain);
  apply(&l->query, &x, BUFFER(query));
  apply(&l->key, &x, BUFFER(key));
  apply(&l->value, &x, BUFFER(value));
  run_queue();
  for (u32 r = 0; r < count; r++) {
    f32 *query = BUFFER(query) + r * stride_of(&l->query), *key = BUFFER(key) + r * stride_of(&l->key);
    const f32 *value = BUFFER(value) + r * stride_of(&l->value), *angles = BUFFER(angles) + r * model->rotation.size;
    position_heads(rows[r], query, model->heads, l->query_gain, angles);
    position_heads(rows[r], key, model->groups, l->key_gain, angles);
    for (u32 g = 0; g < model->groups; g++) remember(rows[r], keys_of(rows[r].context, layer, g), key + g * size, value + g * size);
    for (u32 i = 0; i < all; i += 4) STORE(query + i, LOAD(query + i) * scale);
    attend(rows[r], layer, query, BUFFER(mixed) + r * model->heads * value_columns());
  }
  run_queue();
  for (u32 h = 0; h < count * model->heads; h++)
    for (u32 i = 0; i < size; i += 4) STORE(BUFFER(normal) + h * size + i, LOAD(BUFFER(mixed) + h * value_columns() + i));
  add_to_state(&l->output, count);
}

static void feed_forward(const Row *rows, u32 count, const Layer *l) {
  u32 n = model->hidden, stride = stride_of(&l->up);
  Input x = normalize_state(rows, 0, count, l->hidden_gain);
  apply(&l->gate, &x, BUFFER(key));
  Combine gates = {
    .op = FIRST, .x = model->at.key, .z = model->at.key, .y = model->at.value,
    .n = {1, 1, 1, 1, count, n}, .xs = {[4] = stride, 1}, .f.code = SWISH,
  };
  queue_step(COMBINE, &gates, sizeof gates);
  apply(&l->up, &x, BUFFER(key));
  Combine product = {
    .op = TIMES, .x = model->at.value, .z = model->at.key, .y = model->at.normal,
    .n = {1, 1, 1, 1, count, n}, .xs = {[4] = n, 1}, .zs = {[4] = stride, 1},
  };
  queue_step(COMBINE, &product, sizeof product);
  add_to_state(&l->down, count);
}

static void embed(f32 *y, u32 token) {
  const Matrix *m = &model->embedding;
  const u8 *strip = (const u8 *)(NUMBERS + m->at + token / STRIP * (u32)strip_words(m->format, m->terms));
  for (u32 i = 0; i < m->terms; i++) {
    if (i % PIECE == 0) unpack(m->format, strip, m->terms, i, fewer(PIECE, m->terms - i));
    y[i] = unpacked_weight(m->format, i % PIECE, token % STRIP);
  }
}

// forward computes at most MAX_ROWS rows. Those of one text must follow its computed positions in order.
static void forward(const Row *rows, u32 count) {
  for (u32 r = 0; r < count; r++) {
    embed(BUFFER(state) + r * model->width, rows[r].context->tokens[rows[r].at]);
    set_angles(BUFFER(angles) + r * model->rotation.size, rows[r].at);
    rows[r].context->computed = rows[r].at + 1;
  }
  for (u32 layer = 0; layer < model->layer_count; layer++) {
    attention(rows, count, layer);
    feed_forward(rows, count, model->layers + layer);
  }
}

// compute_logits fills the buffer "logits" for at most MAX_TEXTS rows of the last call of forward.
static void compute_logits(const Row *rows, u32 first, u32 count) {
  Input x = normalize_state(rows, first, count, model->gain);
  apply(&model->logits, &x, BUFFER(logits));
  run_queue();
}
