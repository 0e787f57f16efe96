// This file packs the output files, which are those that the program has written below /out or in the working
// directory, into a tar archive in GNU format. The program has ended by then, so the archive overwrites its memory from
// address 0. Members are in the order of their directories' slots, and have no times or owners.
#include "host.h"

enum { BLOCK = 512, NAME_FIELD = 100, PATH_MAX = 1024 };

// claim returns the end of size bytes at an address, after padding them with zeros to a whole block.
static u32 claim(u32 at, u32 size) {
  u32 end = at + ((size + BLOCK - 1) & -BLOCK);
  if (end < at || !vacate(end))
    refuse(OUTPUT, TEXT("the output files and their archive do not fit in memory: write less, or raise --memory; --max-output also limits the output"));
  zero(at + size, end - at - size);
  return end;
}

static void put_octal(u32 at, u32 digits, u32 value) {
  for (; digits; value >>= 3) AT(u8, at + --digits) = '0' + (value & 7);
}

// put_header writes a header whose name is still blank, and returns its end.
static u32 put_header(u32 at, u32 type, u32 size) {
  u32 end = claim(at, BLOCK);
  zero(at, BLOCK);
  put_octal(at + 100, 7, 0644);
  put_octal(at + 108, 7, 0);
  put_octal(at + 116, 7, 0);
  put_octal(at + 124, 11, size);
  put_octal(at + 136, 11, 0);
  AT(u8, at + 156) = type;
  move(at + 257, TEXT("ustar  "), 8);
  return end;
}

static void put_checksum(u32 header) {
  u32 sum = 8 * ' '; // the checksum itself counts as spaces
  for (u32 i = 0; i < BLOCK; i++) sum += AT(u8, header + i);
  put_octal(header + 148, 6, sum);
  AT(u8, header + 155) = ' ';
}

// The standard streams and the entries of the working directory are named as if they were in /out.
static u32 parent_of(u32 node) { return N(node)->flags & STREAM || N(node)->parent == WORK ? OUT : N(node)->parent; }

static u32 path_size(u32 node) {
  u32 size = 0;
  for (; node != OUT; node = parent_of(node))
    if ((size += N(node)->name.size + 1) > PATH_MAX + 1) refuse(OTHER, TEXT("the path of an output file is longer than 1,024 bytes"));
  return size - 1;
}

static void put_path(u32 at, u32 size, u32 node) {
  for (u32 end = at + size;; node = parent_of(node)) {
    end -= N(node)->name.size;
    move(end, N(node)->name.at, N(node)->name.size);
    if (end == at) return;
    AT(u8, --end) = '/';
  }
}

static u32 put_file(u32 at, u32 node) {
  u32 length = path_size(node), size = N(node)->content.size, long_name = at + BLOCK;
  if (length > NAME_FIELD) { // a pseudo-member holds the name of the next one
    put_header(at, 'L', length + 1);
    move(at, TEXT("././@LongLink"), 13);
    put_checksum(at);
    at = claim(long_name, length + 1);
    put_path(long_name, length, node);
    AT(u8, long_name + length) = 0;
  }
  u32 content = put_header(at, '0', size);
  if (length > NAME_FIELD)
    move(at, long_name, NAME_FIELD);
  else
    put_path(at, length, node);
  put_checksum(at);
  // Without space for a copy, the content moves down from the floor, and may overwrite its own region.
  if (N(node)->content.capacity && (size > S->ceiling - content || !vacate(content + size))) sink(content_of(node));
  u32 from = N(node)->content.at;
  release(content_of(node));
  move(content, from, size);
  return claim(content, size);
}

// next_output returns the output file below top that follows a node, or NOTHING.
static u32 next_output(u32 node, u32 top) {
  do node = successor(node, top);
  while (node && (is_directory(node) || N(node)->flags & GIVEN));
  return node;
}

static u32 namesake(u32 directory, u32 node) { return child(directory, N(node)->name.at, N(node)->name.size); }

// entry_of returns the entry of the working directory that is or contains a node.
static u32 entry_of(u32 node) {
  while (N(node)->parent != WORK) node = N(node)->parent;
  return node;
}

// MENTION writes a line that ends with a node's name to standard error. A cause must not contain the name, because
// viewers can read it.
#define MENTION(text, node) mention(TEXT(text), sizeof text - 1, node)
static void mention(u32 text, u32 size, u32 node) {
  if (S->open_line) keep_errors(TEXT("\n"), 1);
  keep_errors(text, size);
  keep_errors(N(node)->name.at, N(node)->name.size);
  keep_errors(TEXT("\n"), 1);
}

static void refuse_equal_names(void) {
  u32 printed = N(STDOUT)->content.size;
  if (printed && namesake(OUT, STDOUT))
    refuse(OTHER, TEXT("the program wrote both /out/stdout and standard output, which --output-files stores under "
                       "that name: rename the file"));
  if (N(STDERR)->content.size && (namesake(OUT, STDERR) || namesake(WORK, STDERR)))
    refuse(OTHER, TEXT("a file is named stderr, and --keep-stderr stores standard error under that name: rename the file"));
  for (u32 node = next_output(WORK, WORK); node; node = next_output(node, WORK)) {
    u32 entry = entry_of(node);
    if (!namesake(OUT, entry) && !(printed && entry == namesake(WORK, STDOUT))) continue;
    MENTION("shardy: two outputs are named ", entry);
    refuse(OTHER, TEXT("an output in the working directory has the name of one in /out, or of standard output: "
                       "rename it"));
  }
}

// report_discarded_files ends a run without --output-files. If the program has printed nothing, the files that it has
// left in the working directory must be its result, and an empty output would be wrong.
void report_discarded_files(void) {
  if (!S->changed) return;
  u32 node = next_output(WORK, WORK);
  while (node && !N(node)->content.size) node = next_output(node, WORK);
  if (!node) return;
  MENTION("shardy: without --output-files, the files in the working directory are discarded, such as ", entry_of(node));
  if (!N(STDOUT)->content.size)
    refuse(OTHER, TEXT("the program printed nothing, but wrote files in its working directory: add --output-files"));
}

// write_archive returns the size of the archive.
u32 write_archive(void) {
  u32 files = IMAGE->flags & OUTPUT_FILES;
  if (files) refuse_equal_names();
  remove_excerpt();
  u32 at = N(STDOUT)->content.size ? put_file(0, STDOUT) : 0;
  if (N(STDERR)->content.size) at = put_file(at, STDERR);
  if (files) {
    for (u32 node = next_output(OUT, OUT); node; node = next_output(node, OUT)) at = put_file(at, node);
    for (u32 node = next_output(WORK, WORK); node; node = next_output(node, WORK)) at = put_file(at, node);
  }
  u32 end = claim(at, 2 * BLOCK);
  zero(at, 2 * BLOCK);
  return end;
}
