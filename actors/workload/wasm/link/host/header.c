// This file reads the variables, arguments and files at the start of a chunk. Package framing defines the format.
#include "host.h"

enum { TAG = 2, ARGUMENT_TAG = '=' | 'a' << 8, FILE_TAG = '=' | 'f' << 8 };

static NORETURN void refuse_header(void) {
  refuse(OTHER, TEXT("with --chunk-env, the input must begin with NAME=VALUE strings, each followed by a zero byte, and then one more zero byte"));
}

static NORETURN void refuse_file(void) {
  refuse(OTHER, TEXT("a file of the task has an invalid or reserved name, or one that is also a directory"));
}

// find_byte returns the address of the first byte of a string that is c or zero.
static u32 find_byte(u32 at, u8 c) {
  for (u32 end = S->input + S->size; at < end; at++)
    if (!AT(u8, at) || AT(u8, at) == c) return at;
  refuse_header();
}

static u32 next_entry(u32 entry) {
  u32 at = find_byte(entry, 0) + 1, left = S->input + S->size - at;
  if (AT(u16, entry) != FILE_TAG) return at;
  if (left < 4 || AT(u32, at) > left - 4) refuse_header();
  return at + 4 + AT(u32, at);
}

// strings_of returns the list to which an entry belongs, or 0 for a file.
static volatile struct strings *strings_of(u32 entry) {
  if (AT(u16, entry) == FILE_TAG) return 0;
  if (AT(u16, entry) == ARGUMENT_TAG) return &S->args;
  u32 equals = find_byte(entry, '=');
  if (equals == entry || !AT(u8, equals)) refuse_header();
  return &S->env;
}

static u32 text_of(u32 entry) { return AT(u8, entry) == '=' ? entry + TAG : entry; }

// give_file puts a file into the working directory, in place of any copy from /data. Its content stays in the chunk.
static void give_file(u32 name) {
  u32 node = WORK;
  while (is_directory(node)) {
    u32 end = find_byte(name, '/'), size = end - name, type = AT(u8, end) ? DIRECTORY : FILE;
    if (!size || size > NAME_MAX || (size <= 2 && AT(u8, name) == '.' && AT(u8, end - 1) == '.')) refuse_file();
    u32 found = child(node, name, size);
    node = found ? found : create(node, name, size, type);
    if (node < FIXED_NODES || !(N(node)->flags & MUTABLE) || N(node)->type != type) refuse_file();
    N(node)->flags = MUTABLE | GIVEN;
    name = end + 1;
  }
  N(node)->content.size = AT(u32, name);
  N(node)->content.at = name + 4;
}

// read_header returns the address after the header.
u32 read_header(void) {
  u32 entry = S->input;
  for (u32 next; find_byte(entry, 0) != entry; entry = next) {
    next = next_entry(entry);
    volatile struct strings *strings = strings_of(entry);
    if (!strings) {
      give_file(text_of(entry));
      continue;
    }
    if (!strings->count++) strings->at = entry;
    strings->size += next - text_of(entry);
  }
  S->changed = 0;
  return entry + 1;
}

// list_entries copies the header's arguments or variables to buf, and their new addresses to v.
void list_entries(volatile struct strings *strings, u32 v, u32 buf) {
  for (u32 entry = strings->at, left = strings->count, next; left; entry = next) {
    next = next_entry(entry);
    if (strings_of(entry) != strings) continue;
    AT(u32, v) = buf;
    move(buf, text_of(entry), next - text_of(entry));
    buf += next - text_of(entry);
    v += 4;
    left--;
  }
}
