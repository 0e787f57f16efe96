// This is the job interface of a resumable module; see actors/workload/wasm/framing. It must not need a stack,
// a table or data. Any change to its compiled form requires a new wasm.RewriterVersion.
//
// The baseline is the memory of a new instance, with the shared data in its place. A state consists of the pages that
// differ from it, a bitmap of those pages, the globals, the frames from the innermost outwards, and a footer. There is
// no space for a copy of the baseline, so pages are compared by their digests, and are packed and unpacked in place.
// Package actors/segment/longchunk reads the last pages of a state. See relocate.c for states that suit a larger memory.
//
// The program can read and write all memory. Nothing that depends on the fuel limit may thus be stored there, and each
// frame is checked just before it is resumed.
//
// The program also stops now and then for a pause, in which a worker can save the memory. A program can see the traces
// of a stop in the workspace. The pauses therefore fall at the same points on every machine, whether it saves or not.
#include "frames.h"

u32 RESUME(data_end)(void);            // a new instance's memory is zero from here to the end of the workspace
i64 RESUME(alloc_fuel)(void);
void RESUME(set_alloc_fuel)(i64);
void RESUME(set_stop)(i64);
u32 RESUME(globals_size)(void);
void RESUME(save_globals)(void);       // to CURRENT
void RESUME(load_globals)(void);       // from CURRENT

// The fuel between two pauses is a part of the fuel so far, within these bounds. A worker that is told to stop waits for
// the next pause. The calls that were open at a pause continue in slower code, so short calls should seldom meet one.
#define PAUSE_DIVISOR 4
#define MIN_PAUSE_INTERVAL 1000000000ull
#define MAX_PAUSE_INTERVAL 20000000000ull
#define PAUSED (~0ull) // see framing.Paused

enum { CHUNK, STATE, RESULT, TOO_LARGE };
#define MAGIC_START 0x6472616873009ef3u
#define MAGIC_END 0x5ac7316765732f79u

struct __attribute__((packed)) trailer {
  u32 kind, body;
  u64 used, state_size, min_length;
  u32 fuel_per_byte, max_size;
  u64 magic_start, magic_end;
};

struct __attribute__((packed)) footer {
  u32 memory;        // the size of the memory that the state needs, or 0 if it is relocatable
  u32 low, high;     // the sizes of the first two parts of the bitmap
  u32 shared, chunk; // the sizes of both parts of the input
  u32 pages;         // their number
  u32 frames : 31;   // their size
  u32 relocatable : 1; // see framing.IsRelocatable
};

// A layout is the same for all segments of a chunk.
struct layout {
  u32 input, shared, chunk; // the address at which the program expects its input, and the sizes of both parts
  u32 in_place;             // whether the program has chosen that address, with shardy_shared_address
  u32 gap, gap_end;         // whole pages that are zero in the baseline, from which a state's pages are distributed
};

INLINE u32 page_floor(u32 address) { return address & -PAGE; }
INLINE u32 page_ceiling(u32 address) { return page_floor(address + PAGE - 1); }
INLINE u64 clamp(u64 a, u64 least, u64 most) { return a > most ? most : max(a, least); }
INLINE u32 is_workspace(u32 page) { return page * PAGE >= workspace() && (page + 1) * PAGE <= workspace() + WORKSPACE_SIZE; }

// usual_address is the result of alloc, unless the program chooses one. alloc cannot be called again, because it may
// run the program's code, whose variables can lie under the input.
enum { ALIGNMENT = 16 };
INLINE u32 usual_address(u32 size) { return (workspace() - size) & -ALIGNMENT; }

static void reverse_words(u32 from, u32 end) {
  for (; from + 8 < end; from += 8, end -= 8) {
    u64 word = AT(u64, from);
    AT(u64, from) = AT(u64, end - 8);
    AT(u64, end - 8) = word;
  }
}

static u32 is_zero(u32 page) {
  for (u32 at = 0; at < PAGE; at += 64) {
    u64 *w = (u64 *)(page * PAGE + at);
    if (w[7] | w[6] | w[5] | w[4] | w[3] | w[2] | w[1] | w[0]) return 0;
  }
  return 1;
}

#define MIX(x, y, bits) (x += y, y = __builtin_rotateleft64(y, bits) ^ x)
#define SWAP_HALVES(x) (x = __builtin_rotateleft64(x, 32))
#define ROUND (MIX(a, b, 13), SWAP_HALVES(a), MIX(c, d, 16), MIX(a, d, 21), MIX(c, b, 17), SWAP_HALVES(c))

// digest is 0 only for a page of zeros. It has the rounds of SipHash-1-3, so a change goes unnoticed with a probability
// of 2^-64. The key is public: a program that constructs a collision spoils its own result, equally on all workers.
static u64 digest(u32 page) {
  if (is_zero(page)) return 0;
  u64 a = 0x736f6d6570736575, b = 0x646f72616e646f6d, c = 0x6c7967656e657261, d = 0x7465646279746573;
  for (u32 at = 0; at < PAGE; at += 8) {
    u64 word = AT(u64, page * PAGE + at);
    d ^= word;
    ROUND;
    a ^= word;
  }
  c ^= 0xff;
  for (u32 i = 0; i < 4; i++) ROUND;
  return max(a ^ b ^ c ^ d, 1);
}

INLINE void record_baseline(struct layout l) {
  for (u32 page = 0; page < PAGES; page++)
    if (!is_workspace(page) && (page * PAGE < l.gap || page * PAGE >= l.gap_end)) DIGEST(page) = digest(page);
}

// mark_changes fills the bitmap, and returns the number of changed pages. Those of the chunk always count, because the
// first segment's digests include it.
INLINE u32 mark_changes(struct layout l) {
  u32 count = 0, chunk = l.input + l.shared;
  clear(CURRENT, RESULTS); // Its start may share a page with the input.
  clear(BITMAP, BITMAP + BITMAP_SIZE);
  for (u32 page = 0; page < PAGES; page++) {
    if (is_workspace(page)) continue;
    u32 has_chunk = page >= chunk / PAGE && page * PAGE < chunk + l.chunk;
    if (!has_chunk && (DIGEST(page) ? digest(page) == DIGEST(page) : is_zero(page))) continue;
    AT(u8, BITMAP + page / 8) |= 1 << page % 8;
    count++;
  }
  return count;
}

// A state has three parts of the bitmap, whose sizes do not depend on that of the memory. The low part begins at address
// 0, the high part ends in the workspace, and the top part begins there. The bytes between them are zero.
#define BYTE_OF(address) (BITMAP + (address) / PAGE / 8)
#define HIGH_END (BYTE_OF(workspace()) + 1)
#define TOP BYTE_OF(workspace() + WORKSPACE_SIZE)
#define TOP_SIZE (BITMAP + BITMAP_SIZE - TOP)

// describe fills the bitmap, and returns the footer of a state.
INLINE struct footer describe(struct layout l, u32 frames) {
  u32 pages = mark_changes(l), low_end = BYTE_OF(host_start()), high = low_end;
  while (low_end > BITMAP && !AT(u8, low_end - 1)) low_end--;
  while (high < HIGH_END && !AT(u8, high)) high++;
  u32 relocatable = is_relocatable(l.in_place ? l.input + l.shared + l.chunk : 0);
  return (struct footer){relocatable ? 0 : MEMORY_SIZE, low_end - BITMAP, HIGH_END - high, l.shared, l.chunk, pages, frames, relocatable};
}

INLINE u64 body_size(struct footer f) {
  return (u64)f.pages * PAGE + f.low + f.high + TOP_SIZE + globals_size() + f.frames + sizeof f;
}

// fits reports whether a new instance can receive and unpack a state without overwriting the program's data.
INLINE u32 fits(struct layout l, u64 body) {
  return l.input + l.shared >= data_end() && l.gap + body + sizeof(struct trailer) + ALIGNMENT <= l.gap_end;
}

// pack writes a state's body to address 0. The instance ends afterwards, and no page moves upwards.
INLINE void pack(struct footer f, u32 pending) {
  if (f.relocatable) relocate(TO_STATE);
  u32 end = 0;
  for (u32 page = 0; page < PAGES; page++)
    if (is_marked(page)) end = copy(end, page * PAGE, PAGE);
  end = copy(end, BITMAP, f.low);
  end = copy(end, HIGH_END - f.high, f.high);
  end = copy(end, TOP, TOP_SIZE);
  save_globals();
  end = copy(end, CURRENT, globals_size());
  end = copy(end, FRAMES, cursor() - FRAMES);
  end = copy(end, pending, FRAMES_END - pending);
  AT(struct footer, end) = f;
}

// separate moves the shared data of an input to its place, and the pages that follow it to the gap.
INLINE void separate(struct layout l, u32 input, u32 size) {
  if (l.in_place) return move(l.gap, input + l.shared, size);
  u32 middle = input + ((l.shared + 7) & -8);
  move(middle, input + l.shared, size);
  reverse_words(input, middle); // Three reversals exchange the two parts.
  reverse_words(middle, middle + size);
  reverse_words(input, middle + size);
  move(l.gap, input, size);
  move(l.input, input + size, l.shared);
}

// distribute moves consecutive pages to those of the bitmap. They keep their order, so none is overwritten if those that
// move down do so from the first, and the others from the last.
static void distribute(u32 first, u32 count) {
  u32 from = first;
  for (u32 page = 0; page < PAGES; page++) {
    if (!is_marked(page)) continue;
    if (is_workspace(page) || from == first + count) reject();
    if (page < from) move(page * PAGE, from * PAGE, PAGE);
    from++;
  }
  if (from != first + count) reject();
  for (u32 page = PAGES; page--;)
    if (is_marked(page) && page > --from) move(page * PAGE, from * PAGE, PAGE);
}

// unpack restores the memory and the globals, and returns the address of the first frame.
INLINE u32 unpack(struct layout l, u32 input, u32 body) {
  u32 end = input + l.shared + body;
  struct footer f = AT(struct footer, end - sizeof f);
  if (!f.frames || f.frames > MAX_FRAMES || body != body_size(f) || !fits(l, body)) reject();
  if (f.memory != (f.relocatable ? 0 : MEMORY_SIZE) || (u64)f.low + f.high > HIGH_END - BITMAP) reject();
  u32 bitmap = input + l.shared + f.pages * PAGE, globals = bitmap + f.low + f.high + TOP_SIZE;
  clear(BITMAP, TOP);
  copy(BITMAP, bitmap, f.low);
  copy(HIGH_END - f.high, bitmap + f.low, f.high);
  copy(TOP, bitmap + f.low + f.high, TOP_SIZE);
  copy(CURRENT, globals, globals_size());
  load_globals();
  clear(CURRENT, RESULTS);
  copy(FRAMES_END - f.frames, globals + globals_size(), f.frames);
  clear(bitmap, end);
  separate(l, input, f.pages * PAGE);
  record_baseline(l);
  distribute(l.gap / PAGE, f.pages);
  if (f.relocatable) relocate(FROM_STATE);
  unpack_heap();
  return FRAMES_END - f.frames;
}

// overhead is the price of this file's work, which is a fixed number of passes over the memory. The gap is only
// searched for zeros. No memory costs more than 2 GiB can, so that the price stays below framing.MaxOverhead.
INLINE u64 overhead(struct layout l) {
  u64 memory = (u64)PAGES * PAGE, gap = max(l.gap, l.gap_end) - l.gap;
  return clamp(memory / 2 + 4 * (memory - gap), 0, 9ull << 30);
}

// chunk_size returns the size of the chunk from which a body derives.
INLINE u32 chunk_size(struct trailer t, u32 shared, u32 end) {
  if (t.kind == CHUNK) return t.body;
  if (t.kind != STATE || t.body < sizeof(struct footer)) reject();
  struct footer f = AT(struct footer, end - sizeof f);
  if (f.shared != shared || f.chunk > t.body) reject();
  return f.chunk;
}

// copy_trailer assigns each field, because the compiler would keep a trailer that is only passed on in a stack frame.
INLINE struct trailer copy_trailer(const struct trailer *t) {
  return (struct trailer){t->kind, t->body, t->used, t->state_size, t->min_length, t->fuel_per_byte, t->max_size, MAGIC_START, MAGIC_END};
}

// output appends the trailer to a body, and returns their range.
INLINE u64 output(struct trailer t, u32 kind, u32 body, u32 size) {
  if ((u64)body + size > workspace()) reject();
  t.kind = kind;
  t.body = size;
  AT(struct trailer, body + size) = t;
  return (u64)body << 32 | (size + sizeof t);
}

INLINE u64 output_state(struct trailer t, struct layout l, u32 pending) {
  pack_heap();
  struct footer f = describe(l, cursor() - FRAMES + FRAMES_END - pending);
  u64 body = body_size(f);
  if (body + sizeof t > t.max_size || !fits(l, body) || cursor() > pending) {
    t.state_size = body + sizeof t;
    return output(t, TOO_LARGE, 0, 0);
  }
  pack(f, pending);
  return output(t, STATE, 0, body);
}

// A context holds the wrapper's variables while the program runs. During a pause it lies at RESULTS.
struct context {
  struct trailer t;
  struct layout l;
  u32 whole;   // whether the input has no trailer, so that t and l are unused
  u32 pending; // the address of the frames that have yet to be resumed
  i64 start;   // the fuel counter before the program's first instruction in this segment
  i64 end;     // the value of that counter below which the segment ends
  i64 fuel;    // that counter at the pause
};

// schedule_stop makes the program stop for the next pause, or at the end of the segment.
INLINE void schedule_stop(struct context c) {
  u64 interval = clamp((c.start - fuel()) / PAUSE_DIVISOR, MIN_PAUSE_INTERVAL, MAX_PAUSE_INTERVAL);
  set_stop(max(max(fuel(), interval) - interval, c.end));
}

// pause puts the new frames before the pending ones, and moves all other state into the memory.
INLINE u64 pause(struct context c) {
  c.pending = make_pending(c.pending);
  c.fuel = fuel();
  save_globals();
  AT(struct context, RESULTS) = c;
  return PAUSED;
}

// conclude handles the program's return to the wrapper.
INLINE u64 conclude(struct context c) {
  if (stopped() && fuel() >= c.end) return pause(c);
  if (c.whole) return AT(u64, RESULTS) == PAUSED ? PAUSED - 1 : AT(u64, RESULTS); // Neither is a valid range.
  charge(0); // The program's last charges may have been unchecked.
  c.t.used += c.start - fuel();
  c.t.state_size = 0;
  return stopped() ? output_state(c.t, c.l, c.pending) : output(c.t, RESULT, AT(u32, RESULTS + 4), AT(u32, RESULTS));
}

INLINE struct context run_whole(u32 input, u32 size) {
  struct context c = {.whole = 1, .pending = FRAMES_END, .start = fuel()};
  schedule_stop(c);
  AT(u64, RESULTS) = run(input, size);
  c.pending = resume(c.pending);
  return c;
}

INLINE struct context run_segment(struct trailer t, u32 input, u32 end) {
  struct layout l;
  l.shared = end - input - t.body;
  l.chunk = chunk_size(t, l.shared, end);
  l.in_place = input != usual_address(end - input + sizeof t);
  l.input = l.in_place ? input : usual_address(l.shared + l.chunk);
  i64 spent = t.kind == CHUNK ? alloc_fuel() : 0; // An uninterrupted run pays for one such call.
  l.gap = page_ceiling(l.in_place ? l.input + l.shared : data_end());
  l.gap_end = page_floor(l.in_place ? workspace() : l.input);
  charge(overhead(l));

  u64 start = fuel() + spent, length = max(t.min_length, (u64)t.body * t.fuel_per_byte);
  struct context c = {.t = t, .l = l, .pending = FRAMES_END, .start = start, .end = max(start, length) - length};
  schedule_stop(c);
  if (t.kind == CHUNK) {
    move(l.input, input, end - input);
    record_baseline(l);
    AT(u64, RESULTS) = run(l.input, end - input);
  } else {
    c.pending = unpack(l, input, t.body);
  }
  c.pending = resume(c.pending);
  return c;
}

INLINE struct context run_input(u32 input, u32 size) {
  if (size < sizeof(struct trailer)) return run_whole(input, size);
  u32 end = input + size - sizeof(struct trailer);
  struct trailer t = AT(struct trailer, end);
  if (t.magic_start != MAGIC_START || t.magic_end != MAGIC_END || t.body > end - input) return run_whole(input, size);
  clear(end, input + size);
  return run_segment(t, input, end);
}

u32 EXPORT(shardy_alloc)(u32 size) {
  set_cursor(FRAMES);
  i64 before = fuel();
  u32 input = alloc(size);
  set_alloc_fuel(before - fuel());
  return input;
}

u64 EXPORT(shardy_start)(u32 input, u32 size) { return conclude(run_input(input, size)); }

// shardy_continue needs nothing but the memory of a pause. It erases the context, which depends on the fuel limit.
u64 EXPORT(shardy_continue)(void) {
  struct context c = AT(struct context, RESULTS);
  c.t = copy_trailer(&AT(struct context, RESULTS).t);
  set_fuel(c.fuel);
  load_globals();
  clear(CURRENT, FRAMES);
  set_cursor(FRAMES);
  set_stopped(0);
  schedule_stop(c);
  c.pending = resume(c.pending);
  return conclude(c);
}

u64 EXPORT(shardy_run)(u32 input, u32 size) {
  u64 result = shardy_start(input, size);
  while (result == PAUSED) result = shardy_continue();
  return result;
}
