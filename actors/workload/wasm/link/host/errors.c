// This file keeps the text that workers report after a failure: standard error, and then an excerpt with the end of
// standard output. The host does not run after a trap, so every write brings the excerpt up to date. A run that
// succeeds removes it.
#include "host.h"

#define HEADING "\n[standard output ends with]\n" // see outputHeading in state.go
enum { HEADING_SIZE = sizeof HEADING - 1, SHOWN = EXCERPT - HEADING_SIZE };
enum direction { STORE, LOAD };

// transfer copies bytes between an address and a position in the text, and returns the position after them.
static u32 transfer(enum direction direction, u32 position, u32 address, u32 size) {
  while (size) {
    u32 kept = (u32)(position < KEEP ? S->head : S->tail) + position % KEEP;
    u32 n = min(size, KEEP - position % KEEP);
    move(direction == STORE ? kept : address, direction == STORE ? address : kept, n);
    position += n;
    address += n;
    size -= n;
  }
  return position;
}

static void update_excerpt(void) {
  u32 size = N(STDOUT)->content.size, shown = min(size, SHOWN);
  if (!size || S->binary || IMAGE->flags & BATCHED) return;
  if (!S->excerpt) {
    transfer(LOAD, S->written, (u32)EXTRAS->covered, EXCERPT);
    u32 skipped = !S->open_line;
    S->excerpt = transfer(STORE, S->written, TEXT(HEADING) + skipped, HEADING_SIZE - skipped);
  }
  S->errors = transfer(STORE, S->excerpt, N(STDOUT)->content.at + size - shown, shown);
}

void remove_excerpt(void) {
  if (!S->excerpt) return;
  S->errors = S->written;
  S->excerpt = 0;
  transfer(STORE, S->written, (u32)EXTRAS->covered, EXCERPT);
}

// keep_errors appends bytes, of which there must be some, to standard error.
void keep_errors(u32 from, u32 size) {
  remove_excerpt();
  S->errors = S->written = transfer(STORE, S->written, from, size);
  S->open_line = AT(u8, from + size - 1) != '\n';
  update_excerpt();
}

// keep_output must follow a write of added bytes to standard output. An output with a zero byte near its start is not
// text, and gets no excerpt.
void keep_output(u32 added) {
  u32 size = N(STDOUT)->content.size, output = N(STDOUT)->content.at;
  for (u32 i = size - added; i < min(size, SHOWN); i++)
    if (!AT(u8, output + i)) S->binary = 1;
  if (S->binary) remove_excerpt();
  update_excerpt();
}
