// This file answers the requests on standard input with a language model; requests.go has their format.
//
// A request's prompt is computed when a Text is free for it. All open texts then advance together, by one token at a time.
// Their records are written as they arise.
enum { MAX_ALTERNATIVES = 20, MAX_STOPS = 32, MAX_STOP_BYTES = 256 };
enum { OTHER_TOKEN, BEST_TOKEN, FINISH };
enum { FINISH_LENGTH, FINISH_END_TOKEN, FINISH_STOP_STRING, FINISH_OVERFLOW };

typedef struct {
  u32 length, scored, max_tokens;
  f32 temperature;
  u32 top_k;
  f32 top_p;
  u32 seed_low, seed_high, log_probs, alternatives, stop_count;
} Request;

typedef struct { u32 size; u8 bytes[MAX_STOP_BYTES]; } Stop;

// A Tail has the last bytes of a text, as a ring.
typedef struct { u32 written; u8 bytes[MAX_STOP_BYTES]; } Tail;

// A closed Text keeps its context, from which later requests take a common prefix.
typedef struct {
  Context context;
  Request request;
  Stop stops[MAX_STOPS];
  u32 number, length;
  int is_open;
  Tail plain, marked; // the generated text without and with the marks of control tokens
} Text;

static Text texts[MAX_TEXTS], arriving; // The latter has only tokens in its context.
static u32 text_count;

static void read_exactly(void *to, u32 size) {
  if (!read_all(0, to, size)) __builtin_trap();
}

// divide_memory makes as many texts as fit. Each begins with two lists of tokens, and the first has those of the arriving request.
static void divide_memory(u32 longest) {
  capacity = round_up(longest, STRIP);
  u64 words = (u64)capacity * model->position_words;
  if (!capacity || model->at.texts + words + SLACK > HEAD->total) __builtin_trap();
  text_count = fewer(MAX_TEXTS, (HEAD->total - SLACK - model->at.texts) / words);
  arriving.context.tokens = (u32 *)BUFFER(texts);
  for (u32 i = 0; i < text_count; i++) {
    Context *c = &texts[i].context;
    c->tokens = (u32 *)BUFFER(texts) + i * words + capacity;
    c->scores = (f32 *)c->tokens + capacity;
    c->probabilities = c->scores + model->heads * capacity;
    c->cache = c->probabilities + model->heads * capacity;
  }
}

static void read_request(Text *t) {
  Request *r = &t->request;
  read_exactly(r, sizeof *r);
  int fits = r->scored < r->length && (u64)r->length + r->max_tokens <= capacity;
  int can_sample = r->temperature >= 0 && r->temperature <= 1e30f && r->top_p >= 0 && r->top_p <= 1;
  if (!fits || !can_sample || r->alternatives > MAX_ALTERNATIVES || r->stop_count > MAX_STOPS) __builtin_trap();
  for (Stop *s = t->stops; s < t->stops + r->stop_count; s++) {
    read_exactly(&s->size, 4);
    if (!s->size || s->size > MAX_STOP_BYTES) __builtin_trap();
    read_exactly(s->bytes, s->size);
  }
  read_exactly(t->context.tokens, 4 * r->length);
  for (u32 i = 0; i < r->length; i++) if (t->context.tokens[i] >= model->vocabulary) __builtin_trap();
}

static void end_text(Text *t, u32 reason) {
  t->is_open = 0;
  if (reason == FINISH_OVERFLOW) t->context.computed = 0;
  write_all(1, (u32[]){t->number, FINISH, reason, 0}, 16);
}

static void write_token(const Text *t, Distribution *d, u32 token, int has_log_prob) {
  struct {
    u32 number, kind;
    struct { u32 token; f32 log_prob; } candidates[1 + MAX_ALTERNATIVES];
  } record = {.number = t->number, .kind = token == d->best ? BEST_TOKEN : OTHER_TOKEN, .candidates[0].token = token};
  u32 alternatives = has_log_prob ? fewer(t->request.alternatives, model->vocabulary) : 0;
  if (alternatives) collect_best(d, alternatives);
  for (u32 i = 0; i < alternatives; i++) record.candidates[1 + i].token = ranked(d, i);
  if (has_log_prob) {
    f64 log_total = log(weigh(d, 1));
    for (u32 i = 0; i <= alternatives; i++)
      record.candidates[i].log_prob = (f64)d->logits[record.candidates[i].token] - d->logits[d->best] - log_total;
  }
  write_all(1, &record, 16 + 8 * alternatives);
}

// read_row returns false after it has ended a text whose numbers have overflowed.
static int read_row(Text *t, Distribution *d, u32 row) {
  if (!t->context.overflowed && read_logits(d, BUFFER(logits) + row * stride_of(&model->logits))) return 1;
  end_text(t, FINISH_OVERFLOW);
  return 0;
}

// first_predicting returns the first position whose logits a request needs.
static inline u32 first_predicting(const Request *r) { return r->length - r->scored - 1; }

// score writes the tokens that follow some rows of the last call of forward, and returns false if the text has ended.
static int score(Text *t, const Row *rows, u32 first, u32 end) {
  for (; first < end; first += MAX_TEXTS) {
    u32 count = fewer(MAX_TEXTS, end - first);
    compute_logits(rows, first, count);
    for (u32 r = 0; r < count; r++) {
      Distribution d;
      if (!read_row(t, &d, r)) return 0;
      write_token(t, &d, t->context.tokens[rows[first + r].at + 1], 1);
    }
  }
  return 1;
}

// compute_prompt leaves out the last token, which only generation needs.
static void compute_prompt(Text *t) {
  Context *c = &t->context;
  while (c->computed < t->length - 1) {
    Row rows[MAX_ROWS];
    u32 first = c->computed, count = fewer(MAX_ROWS, t->length - 1 - first), predicting = first_predicting(&t->request);
    for (u32 r = 0; r < count; r++) rows[r] = (Row){.context = c, .at = first + r};
    forward(rows, count);
    if (c->overflowed) return end_text(t, FINISH_OVERFLOW);
    if (!score(t, rows, predicting > first ? predicting - first : 0, count)) return;
  }
  if (!t->request.max_tokens) end_text(t, FINISH_LENGTH);
}

// admit reads a request into a closed text. It uses the one with the longest common prefix, or else copies that prefix.
static void admit(Text *t, u32 number) {
  read_request(&arriving);
  const Request *r = &arriving.request;
  Text *source = t;
  u32 common = 0;
  for (Text *other = texts; other < texts + text_count; other++) {
    u32 n = 0, limit = fewer(other->context.computed, first_predicting(r));
    while (n < limit && other->context.tokens[n] == arriving.context.tokens[n]) n++;
    if (n > common || (n == common && !other->is_open && source->is_open)) {
      common = n;
      source = other;
    }
  }
  if (source->is_open) copy_cache(&t->context, &source->context, common);
  else t = source;
  __builtin_memcpy(t->context.tokens, arriving.context.tokens, 4 * r->length);
  __builtin_memcpy(t->stops, arriving.stops, r->stop_count * sizeof(Stop));
  t->context.computed = common;
  t->context.overflowed = 0;
  t->request = *r;
  t->number = number;
  t->length = r->length;
  t->plain.written = t->marked.written = 0;
  t->is_open = 1;
  compute_prompt(t);
}

static int ends_with(const Tail *t, const Stop *s) {
  if (s->size > t->written) return 0;
  for (u32 i = 1; i <= s->size; i++) if (s->bytes[s->size - i] != t->bytes[(t->written - i) % MAX_STOP_BYTES]) return 0;
  return 1;
}

// append_bytes reports whether one of the bytes completes a stop string.
static int append_bytes(const Text *t, Tail *tail, const u8 *bytes, u32 size) {
  for (; size; size--) {
    tail->bytes[tail->written++ % MAX_STOP_BYTES] = *bytes++;
    for (u32 i = 0; i < t->request.stop_count; i++) if (ends_with(tail, t->stops + i)) return 1;
  }
  return 0;
}

// append_piece reports whether a token completes a stop string. See MarkStart in requests.go.
static int append_piece(Text *t, u32 token) {
  const u32 *ends = (const u32 *)(NUMBERS + model->piece_ends);
  u32 start = token ? ends[token - 1] : 0, size = ends[token] - start;
  const u8 *piece = (const u8 *)(NUMBERS + model->piece_bytes) + start;
  int is_mark = size >= 3 && piece[0] == 0xef && piece[1] == 0xb7 && piece[2] == 0xa0;
  return append_bytes(t, &t->marked, piece, size) || (!is_mark && append_bytes(t, &t->plain, piece, size));
}

static void add_token(Text *t, Distribution *d) {
  const Request *r = &t->request;
  u32 token = sample_token(d, r->temperature, r->top_k, r->top_p, uniform((u64)r->seed_high << 32 | r->seed_low, t->length));
  write_token(t, d, token, r->log_probs);
  t->context.tokens[t->length++] = token;
  if (((const u8 *)(NUMBERS + model->end_flags))[token]) end_text(t, FINISH_END_TOKEN);
  else if (append_piece(t, token)) end_text(t, FINISH_STOP_STRING);
  else if (t->length == r->length + r->max_tokens) end_text(t, FINISH_LENGTH);
}

// advance_texts returns false if no text is open.
static int advance_texts(void) {
  Row rows[MAX_TEXTS];
  Text *open[MAX_TEXTS];
  u32 count = 0;
  for (Text *t = texts; t < texts + text_count; t++) if (t->is_open) {
    rows[count] = (Row){.context = &t->context, .at = t->length - 1};
    open[count++] = t;
  }
  if (!count) return 0;
  forward(rows, count);
  compute_logits(rows, 0, count);
  for (u32 r = 0; r < count; r++) {
    Distribution d;
    if (read_row(open[r], &d, r)) add_token(open[r], &d);
  }
  return 1;
}

static Text *closed_text(void) {
  for (Text *t = texts; t < texts + text_count; t++) if (!t->is_open) return t;
  return 0;
}

static KERNEL void generate(Decoder *d) {
  struct { u32 requests, longest; } chunk;
  if (!read_all(0, &chunk, sizeof chunk) || !chunk.requests) return;
  model = d;
  set_frequencies();
  divide_memory(chunk.longest);
  u32 next = 0;
  do while (next < chunk.requests && closed_text()) admit(closed_text(), next++);
  while (advance_texts());
}
