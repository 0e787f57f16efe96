// This file keeps deleted, truncated and moved files out of a state, by clearing the unused parts of the host's heap.
// The host cannot do that when it frees them, because its work costs fuel and advances the program's clocks.
//
// Each hole has a trailer, so many small holes would still keep all their pages in the state. They cannot be merged,
// because the fuel of the next compaction would then depend on the stops. The trailers of adjacent holes are therefore
// packed at the end of the highest hole, and return to their places in the next segment.
//
// The program or a forged state can damage the heap. No fuel limits this code, so each walk takes linear time for any
// content of the memory.
#include "../../../link/host/host.h"

#include "wrapper.h"

static void clear(u32 from, u32 end) {
  if (from < end) zero(from, end - from);
}

// region_size returns the size of a region with its trailer, or 0 unless it has a capacity and fits into some space.
static u32 region_size(u32 trailer, u32 space) {
  if (space < 2 * TRAILER) return 0;
  u32 capacity = TRAILER_AT(trailer)->capacity;
  return capacity >= TRAILER && capacity <= space - TRAILER ? capacity + TRAILER : 0;
}

static void move_trailer(u32 to, u32 from) {
  u64 trailer = AT(u64, from);
  AT(u64, from) = 0;
  AT(u64, to) = trailer;
}

void pack_heap(void) {
  u32 end = S->ceiling, floor = min(S->floor, end);
  clear(S->dirty, floor);
  for (u32 packed = end, size; (size = region_size(end - TRAILER, end - floor)); end -= size) {
    u32 start = end - size, trailer = end - TRAILER, owner = TRAILER_AT(trailer)->owner;
    if (owner == HOLE) {
      clear(start, trailer);
      packed -= TRAILER;
      move_trailer(packed, trailer);
    } else {
      clear(start + min(buffer_of(owner)->size, size), trailer);
      packed = start;
    }
  }
}

// unpack_holes restores the adjacent holes below end, and returns their start. Zeros lie below their packed trailers.
static u32 unpack_holes(u32 end, u32 floor) {
  u32 start = end, packed = end;
  for (u32 size; (size = region_size(packed - TRAILER, start - floor)); packed -= TRAILER) start -= size;
  for (u32 at = start; packed < end; packed += TRAILER) {
    at += TRAILER_AT(packed)->capacity + TRAILER;
    move_trailer(at - TRAILER, packed);
  }
  return start;
}

void unpack_heap(void) {
  u32 end = S->ceiling, floor = min(S->floor, end);
  for (u32 size; (size = region_size(end - TRAILER, end - floor));)
    end = TRAILER_AT(end - TRAILER)->owner == HOLE ? unpack_holes(end, floor) : end - size;
}
