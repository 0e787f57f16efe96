// This file implements the job interface, and the program's arguments, environment and exit.
#include "host.h"

enum { PREOPENED = 3, MIB = 1 << 20 };

static NORETURN void refuse_chunk(void) {
  refuse(MEMORY, TEXT("the chunk and the program do not fit in memory: use smaller chunks or raise --memory"));
}

EXPORT("shardy_alloc") u32 shardy_alloc(u32 n) {
  u32 wanted = shared_address();
  if ((u64)wanted + n > top()) refuse_chunk();
  return wanted ? wanted : (top() - n) & ~15u;
}

// separate_chunk moves the chunk out of the program's own memory, where it has arrived behind the shared data.
static void separate_chunk(void) {
  u32 to = (top() - S->size) & ~15u, own = first_pages() << 16;
  if (S->input > own || to < own) refuse_chunk();
  move(to, S->input, S->size);
  zero(S->input, min(S->size, to - S->input));
  S->input = to;
}

// divide_memory sets the limits of the program and of the heap. The program cannot take the space for an output of about the
// chunk's size plus 4 MiB, so it can still print after it has allocated all that it could. Standard output starts with all of
// that space, and most programs therefore never make it move.
static void divide_memory(u32 end) {
  u32 reserved = min(S->size + 4 * MIB, 16 * MIB);
  S->floor = S->ceiling = S->dirty = end & ~15u;
  S->pages = first_pages();
  if (S->ceiling < reserved + (S->pages << 16)) refuse_chunk();
  S->most = (S->ceiling - reserved + 0xffff) >> 16;
  allocate(content_of(STDOUT), S->ceiling - (S->most << 16) - 16);
}

static NOINLINE void prepare(u32 input, u32 n) {
  if (IMAGE->shared > n) refuse(NO_SHARED_DATA, TEXT("the job's shared data is missing or does not match the files given with --data"));
  S->shared = input;
  S->input = input + IMAGE->shared;
  S->size = n - IMAGE->shared;
  u32 in_place = shared_address();
  if (in_place) separate_chunk();
  divide_memory(in_place ? S->input : input);
  N(STDIN)->content.at = IMAGE->flags & CHUNK_ENV ? read_header() : S->input;
  N(STDIN)->content.size = S->input + S->size - N(STDIN)->content.at;
  open_as(0, STDIN, 1, 0);
  open_as(1, STDOUT, 0, 1);
  open_as(2, STDERR, 0, 1);
  open_as(PREOPENED, ROOT, 1, 0);
  S->fds[PREOPENED].preopened = 1;
}

static NOINLINE u64 finish(void) {
  if (!(IMAGE->flags & OUTPUT_FILES)) report_discarded_files();
  if (IMAGE->flags & (OUTPUT_FILES | KEEP_STDERR)) return write_archive();
  remove_excerpt();
  return (u64)N(STDOUT)->content.at << 32 | N(STDOUT)->content.size;
}

// shardy_run runs the program on a chunk. Its frame is a part of every state, so it must not keep an address.
EXPORT("shardy_run") u64 shardy_run(u32 input, u32 n) {
  prepare(input, n);
  start();
  return finish();
}

EXPORT("proc_exit") void proc_exit(u32 status) {
  if (status > 255 || !(IMAGE->ok[status / 8] >> status % 8 & 1)) fail_with_status(status);
  set_exited();
}

// list copies strings to buf, and their new addresses to v.
static void list(volatile struct strings *strings, u32 v, u32 buf) {
  move(buf, strings->at, strings->size);
  for (u32 n = strings->count; n; n--, v += 4) {
    AT(u32, v) = buf;
    while (AT(u8, buf++)) {}
  }
}

EXPORT("args_sizes_get") u32 args_sizes_get(u32 n, u32 size) {
  AT(u32, n) = IMAGE->args.count + S->args.count;
  AT(u32, size) = IMAGE->args.size + S->args.size;
  return SUCCESS;
}
EXPORT("args_get") u32 args_get(u32 v, u32 buf) {
  list(&IMAGE->args, v, buf);
  list_entries(&S->args, v + 4 * IMAGE->args.count, buf + IMAGE->args.size);
  return SUCCESS;
}
EXPORT("environ_sizes_get") u32 environ_sizes_get(u32 n, u32 size) {
  AT(u32, n) = IMAGE->env.count + S->env.count;
  AT(u32, size) = IMAGE->env.size + S->env.size;
  return SUCCESS;
}
EXPORT("environ_get") u32 environ_get(u32 v, u32 buf) {
  list(&IMAGE->env, v, buf);
  list_entries(&S->env, v + 4 * IMAGE->env.count, buf + IMAGE->env.size);
  return SUCCESS;
}
