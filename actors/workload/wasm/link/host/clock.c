// This file implements the clock, waiting and random numbers, none of which depend on the machine.
#include "host.h"

enum { REALTIME, MONOTONIC, PROCESS_TIME, THREAD_TIME, CLOCKS };
enum { CLOCK, READABLE, WRITABLE }; // event types

// Every reading takes a TICK of nanoseconds, so that no two are equal.
enum { TICK = 1000, FUEL_PER_NANOSECOND = 10 };

// Asking for the resolution of this clock clears the flag BATCHED. Unlike a new import, that is harmless with the hosts
// of earlier releases.
enum { UNBATCH = 0x53484459 };

// These bounds of the origins are in nanoseconds. Dates lie between 1982 and 2036, which suits both ZIP files and a
// time_t of 32 bits. An uptime of 11 days still fits an int as milliseconds.
#define SECOND 1000000000ull
#define FIRST_DATE (400000000 * SECOND)
#define DATES (1700000000 * SECOND)
#define UPTIMES (1000000 * SECOND)
#define SNAPSHOT_PAUSES (SECOND / 1000)

// mix is the finalizer of SplitMix64: a bijection in which every input bit affects every output bit.
INLINE u64 mix(u64 x) {
  x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u;
  x = (x ^ x >> 27) * 0x94d049bb133111ebu;
  return x ^ x >> 31;
}

// hash_chunk depends on the length and on every byte of the chunk. It is not cryptographic.
static u64 hash_chunk(void) {
  if (S->hash) return S->hash;
  u32 at = S->input, end = at + S->size;
  u64 hash = mix(S->size + 1ull);
  for (; end - at >= 8; at += 8) hash = mix(hash ^ AT(u64, at));
  for (; at < end; at++) hash = mix(hash ^ AT(u8, at));
  S->hash = hash;
  return hash;
}

// origin returns a clock's value at the start. Programs take seeds from the date and from the monotonic clock, which is
// C++'s high_resolution_clock, so both depend on the chunk. An initialiser gets the earliest origins. A snapshot may
// hold one of its readings, as the C library does for clock(), so its monotonic clock goes on after only a short pause.
static u64 origin(u32 id) {
  if (IMAGE->flags & BATCHED || id > MONOTONIC) return 0;
  u64 draw = IMAGE->flags & INITIALISER ? 0 : mix(hash_chunk() + id);
  if (id == REALTIME) return FIRST_DATE + draw % DATES;
  return draw % (EXTRAS->elapsed ? SNAPSHOT_PAUSES : UPTIMES);
}

// advance lets some nanoseconds pass, and brings S->elapsed up to date.
static void advance(u64 wait) {
  S->waited += wait;
  S->elapsed = S->waited + (IMAGE->flags & BATCHED ? 0 : EXTRAS->elapsed + fuel_used() / FUEL_PER_NANOSECOND);
}

#define DATE_WARNING "shardy: the initialiser reads the date; a seed from it is the same in every task\n"

EXPORT("clock_time_get") u32 clock_time_get(u32 id, u64 precision, u32 p) {
  if (id >= CLOCKS) return INVAL;
  if (id == REALTIME && (IMAGE->flags & (INITIALISER | BATCHED)) == INITIALISER && !S->read_date) {
    S->read_date = 1;
    keep_errors(TEXT(DATE_WARNING), sizeof DATE_WARNING - 1);
  }
  u64 first = origin(id);
  advance(TICK);
  AT(u64, p) = first + S->elapsed;
  return SUCCESS;
}
EXPORT("clock_res_get") u32 clock_res_get(u32 id, u32 p) {
  if (id == UNBATCH) IMAGE->flags &= ~BATCHED;
  if (id >= CLOCKS) return INVAL;
  AT(u64, p) = TICK;
  return SUCCESS;
}

// The chunk is hashed at the first call, so a program that needs no seed spends no fuel on it.
EXPORT("random_get") u32 random_get(u32 p, u32 n) {
  if (!S->seeded) {
    S->seed = hash_chunk();
    S->seeded = 1;
  }
  u64 seed = S->seed;
  for (u32 i = 0; i < n; i++) {
    seed = seed * 6364136223846793005u + 1442695040888963407u;
    AT(u8, p + i) = seed >> 56;
  }
  S->seed = seed;
  return SUCCESS;
}

EXPORT("sched_yield") u32 sched_yield(void) { return SUCCESS; }

// delay returns the nanoseconds until a subscription has its event. Descriptors are always ready, and errors are immediate.
static u64 delay(u32 subscription) {
  if (AT(u8, subscription + 8) != CLOCK || AT(u32, subscription + 16) >= CLOCKS) return 0;
  u64 timeout = AT(u64, subscription + 24);
  if (!(AT(u16, subscription + 40) & 1)) return timeout; // relative
  u64 now = origin(AT(u32, subscription + 16)) + S->elapsed;
  return timeout > now ? timeout - now : 0;
}

// Waiting takes no time: the clock jumps to the earliest event, and the events that are due by then are reported.
EXPORT("poll_oneoff") u32 poll_oneoff(u32 in, u32 out, u32 n, u32 p) {
  if (!n) return INVAL;
  advance(0);
  u64 earliest = ~0ull;
  for (u32 i = 0; i < n; i++) {
    if (AT(u8, in + 48 * i + 8) > WRITABLE) return INVAL;
    u64 wait = delay(in + 48 * i);
    if (wait < earliest) earliest = wait;
  }
  u32 events = 0;
  for (; n; n--, in += 48) {
    if (delay(in) != earliest) continue;
    u32 type = AT(u8, in + 8), id = AT(u32, in + 16);
    u32 error = type == CLOCK ? (id < CLOCKS ? SUCCESS : INVAL) : node_of(id) ? SUCCESS : BADF;
    AT(u64, out) = AT(u64, in);
    AT(u64, out + 8) = type << 16 | error;
    AT(u64, out + 16) = type != CLOCK && !error; // at least one byte can be read or written
    AT(u64, out + 24) = 0;
    out += 32;
    events++;
  }
  advance(earliest);
  AT(u32, p) = events;
  return SUCCESS;
}
