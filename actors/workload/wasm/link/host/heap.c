// The heap holds standard output and everything that the program creates in the file system. Every buffer is contiguous, so
// that standard output can be returned where it is.
//
// The heap is a sequence of regions, each followed by a trailer. A buffer that outgrows its region moves to a larger one at the
// floor and leaves a hole. When the floor reaches the program's memory, compaction removes the holes. It also cuts each region's
// spare capacity in proportion to its size, so that half of the free space is left. Every byte is thus copied a bounded number of
// times on average, however many files grow at once.
#include "host.h"

// The heap counts as full when less than a 32nd of its size is free, because compactions would then follow each other closely.
enum { MAX_TIGHTNESS = 5 };

INLINE u32 aligned(u32 size) { return (size + 7) & ~7u; }

// capacity_for returns a value that exceeds every floor if the sum overflows. That can happen only before a compaction.
static u32 capacity_for(u32 size) { return __builtin_elementwise_add_sat(aligned(size), (size >> (1 + S->tightness)) & ~7u); }

static void lower_floor(u32 by) {
  S->floor -= by;
  S->dirty = min(S->dirty, S->floor);
}

// allocate gives a buffer a new region at the floor, where there must be space for it.
void allocate(u32 owner, u32 capacity) {
  lower_floor(capacity + TRAILER);
  TRAILER_AT(S->floor + capacity)->owner = owner;
  TRAILER_AT(S->floor + capacity)->capacity = capacity;
  buffer_of(owner)->at = S->floor;
  buffer_of(owner)->capacity = capacity;
}

// release empties a buffer and frees its region, without overwriting the content.
void release(u32 owner) {
  volatile struct buffer *b = buffer_of(owner);
  if (b->capacity) {
    TRAILER_AT(b->at + b->capacity)->owner = HOLE;
    if (b->at == S->floor) S->floor += b->capacity + TRAILER;
  }
  b->size = b->capacity = 0;
}

// compact makes space for the heap to grow by extra bytes, and their spare capacity, without reaching below limit. If that is
// impossible, it leaves the heap unchanged and returns 0.
static u32 compact(u32 limit, u32 extra) {
  S->cramped = 1;
  u64 used = extra;
  for (u32 end = S->ceiling; end > S->floor; end -= TRAILER + TRAILER_AT(end - TRAILER)->capacity) {
    u32 owner = TRAILER_AT(end - TRAILER)->owner;
    if (owner != HOLE) used += aligned(buffer_of(owner)->size) + TRAILER;
  }
  u32 tightness = 0;
  while (limit + used + (used >> tightness) > S->ceiling)
    if (++tightness > MAX_TIGHTNESS) return 0;
  S->tightness = tightness;

  u32 to = S->ceiling;
  for (u32 end = S->ceiling; end > S->floor;) {
    u32 owner = TRAILER_AT(end - TRAILER)->owner;
    end -= TRAILER + TRAILER_AT(end - TRAILER)->capacity;
    if (owner == HOLE) continue;
    volatile struct buffer *b = buffer_of(owner);
    u32 capacity = b->capacity = min(b->capacity, capacity_for(b->size));
    if (!capacity) continue;
    to -= capacity + TRAILER;
    if (to != end) move(to, end, b->size);
    b->at = to;
    TRAILER_AT(to + capacity)->owner = owner;
    TRAILER_AT(to + capacity)->capacity = capacity;
  }
  S->floor = to;
  return 1;
}

// vacate reports whether the heap lies above limit, after compacting it if necessary.
u32 vacate(u32 limit) { return limit <= S->floor || compact(limit, 0); }

// widen enlarges a region of a compacted heap by moving it, and all regions below it, down. Unlike a move to the floor, this
// needs no space for a second copy.
static void widen(u32 owner, u32 capacity) {
  volatile struct buffer *b = buffer_of(owner);
  u32 at = b->at, by = capacity - b->capacity;
  TRAILER_AT(at + b->capacity)->capacity = capacity;
  b->capacity = capacity;
  move(S->floor - by, S->floor, at + b->size - S->floor);
  lower_floor(by);
  if (S->nodes.capacity && S->nodes.at <= at) S->nodes.at -= by; // first, because buffer_of depends on it
  for (u32 end = at - by + capacity + TRAILER; end > S->floor;) {
    u32 other = TRAILER_AT(end - TRAILER)->owner;
    end -= TRAILER + TRAILER_AT(end - TRAILER)->capacity;
    buffer_of(other)->at = end;
  }
}

static void reverse_words(u32 from, u32 end) {
  for (; from + 8 < end; from += 8, end -= 8) {
    u64 word = AT(u64, from);
    AT(u64, from) = AT(u64, end - 8);
    AT(u64, end - 8) = word;
  }
}

// sink exchanges the region of a file's content with all that lie below it, so that it is at the floor. This needs no free space.
void sink(u32 owner) {
  u32 at = buffer_of(owner)->at, size = buffer_of(owner)->capacity + TRAILER;
  if (at == S->floor) return;
  reverse_words(S->floor, at);
  reverse_words(at, at + size);
  reverse_words(S->floor, at + size);
  if (S->nodes.capacity && S->nodes.at < at) S->nodes.at += size; // first, because buffer_of depends on it
  for (u32 end = at + size; end > S->floor;) {
    u32 other = TRAILER_AT(end - TRAILER)->owner;
    end -= TRAILER + TRAILER_AT(end - TRAILER)->capacity;
    if (other != HOLE) buffer_of(other)->at = end;
  }
}

static NORETURN void exhausted(u32 owner) {
  if (owner == content_of(STDOUT))
    refuse(OUTPUT, TEXT("standard output does not fit in memory: write less, or raise --memory; --max-output also limits the output"));
  refuse(MEMORY, TEXT("the files that the program writes do not fit in memory: write less, or raise --memory"));
}

static void grow(u32 owner, u32 size) {
  u32 limit = S->pages << 16;
  u32 held = buffer_of(owner)->capacity ? aligned(buffer_of(owner)->size) : 0;
  if ((u64)limit + capacity_for(size) + TRAILER > S->floor) {
    if (!compact(limit, aligned(size) - held + 2 * TRAILER)) exhausted(owner);
    if (buffer_of(owner)->capacity) return widen(owner, capacity_for(size));
  }
  u32 from = buffer_of(owner)->at, kept = min(buffer_of(owner)->size, size);
  release(owner);
  allocate(owner, capacity_for(size));
  move(S->floor, from, kept);
}

// resize sets the size of a buffer. Added bytes have arbitrary values. The job fails if the memory is exhausted: many programs
// ignore a failed write, and would then deliver an incomplete result.
void resize(u32 owner, u64 size) {
  if (size > S->ceiling) exhausted(owner);
  if (size > buffer_of(owner)->capacity) grow(owner, size);
  buffer_of(owner)->size = size;
}

EXPORT("memory.size") u32 memory_size(void) { return S->pages; }

EXPORT("memory.grow") u32 memory_grow(u32 n) {
  u32 before = S->pages, end = (before + n) << 16, most = min(S->most, most_pages() ? most_pages() : ~0u);
  if (before > most || n > most - before || !vacate(end)) {
    S->cramped = 1;
    note(most_pages() && (u64)before + n > most_pages()
             ? TEXT("memory.grow failed: the program has reached the maximum memory that it was linked with")
             : TEXT("memory.grow failed: the program is out of memory; raise --memory"));
    return ~0u;
  }
  if (end > S->dirty) { // new memory must be zero
    S->cramped = 1;
    zero(S->dirty, end - S->dirty);
    S->dirty = end;
  }
  S->pages = before + n;
  return before;
}
