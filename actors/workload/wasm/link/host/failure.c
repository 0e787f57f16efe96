// This file writes the cause of a failure into the state, as text that workers pass on unchanged.
#include "host.h"

// append copies at most size bytes of a string to an address, but not up to or past end, and returns the next address. Paths
// come from the program, so everything but printable ASCII is replaced.
static u32 append(u32 to, u32 end, u32 text, u32 size) {
  for (; size && to < end && AT(u8, text); size--) {
    u8 c = AT(u8, text++);
    AT(u8, to++) = c < ' ' || c > '~' ? '?' : c;
  }
  return to;
}

static void add_to_cause(u32 text) {
  u32 cause = (u32)S->cause;
  S->cause_size = append(cause + S->cause_size, cause + CAUSE_MAX - 1, text, ~0u) - cause;
}

static void set_cause(u32 text) {
  S->cause_size = 0;
  add_to_cause(text);
}

static void add_note_to_cause(void) {
  if (!S->note[0]) return;
  add_to_cause(TEXT(", after "));
  add_to_cause((u32)S->note);
}

void refuse(u32 reason, u32 text) {
  S->refused = reason;
  set_cause(text);
  __builtin_trap();
}

EXPORT("deep") void deep(void) {
  refuse(DEPTH, TEXT("stack overflow: the calls are nested too deeply for a job; replace the recursion with a loop"));
}

// The linker's own checks call this with a text from the image.
EXPORT("fail") void fail(u32 text) { refuse(OTHER, text); }

void fail_with_status(u32 status) {
  S->exited = 1;
  S->code = status;
  set_cause(TEXT("exit status "));
  if ((int)status < 0) {
    add_to_cause(TEXT("-"));
    status = -status;
  }
  u32 unit = 1;
  while (status / unit >= 10) unit *= 10;
  for (; unit; unit /= 10) S->cause[S->cause_size++] = '0' + status / unit % 10;
  add_note_to_cause();
  __builtin_trap();
}

// A program that aborts does not call the host again, so the cause has to be ready as soon as a call is denied.
static void end_note(u32 at, u32 text) {
  AT(u8, append(at, (u32)S->note + NOTE_MAX, text, ~0u)) = 0;
  set_cause(TEXT("the program crashed"));
  add_note_to_cause();
}

// note records why a call was denied. The linker's stubs for unsupported calls use it too.
EXPORT("note") void note(u32 text) { end_note((u32)S->note, text); }

// note_path records why a path could not be changed.
void note_path(u32 absolute, u32 path, u32 size, u32 reason) {
  enum { SHOWN = 100 };
  u32 end = (u32)S->note + NOTE_MAX, at = append((u32)S->note, end, TEXT("writing to "), ~0u);
  if (absolute && AT(u8, path) != '/') AT(u8, at++) = '/';
  at = append(at, end, path, min(size, SHOWN));
  if (size > SHOWN) at = append(at, end, TEXT("..."), ~0u);
  end_note(append(at, end, TEXT(" failed: "), ~0u), reason);
}
