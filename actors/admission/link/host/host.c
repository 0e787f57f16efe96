// The deterministic WASI preview 1 host that is linked into a program. The clock is a counter, random numbers are seeded from
// the chunk, standard input is the chunk and standard output is the result. The host must not need a stack, data or a table:
// all its state is in `struct state` at the top of the memory.
//
// Any change to the compiled host changes the names of newly admitted programs and requires a new wasm.RewriterVersion.
// gateway/agent/sandbox/wasi_test.go compares every call with other hosts and lists the deliberate differences.
typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;
typedef long long i64;

#define IMPORT(name) __attribute__((import_module("link"), import_name(name)))
#define EXPORT(name) __attribute__((export_name(name)))

// The linker replaces calls to these imports with constants or inline code, such as a call to the
// program's _start.
IMPORT("base") u32 base(void);         // address of the state, at the top of the memory
IMPORT("args") u32 args(void);         // address of the arguments, environment and files, below the state
IMPORT("pages") u32 first_pages(void); // the program's initial memory size
IMPORT("most") u32 most_pages(void);   // the program's maximum memory size, or 0 if it has none
IMPORT("start") void start(void);
IMPORT("exited") void set_exited(void); // sets the global that makes every function return

enum { SUCCESS = 0, BADF = 8, EXIST = 20, INVAL = 28, ISDIR = 31, MFILE = 33, NAMETOOLONG = 37, NOENT = 44, NOTDIR = 54, ROFS = 69, SPIPE = 70 };
enum { DIRECTORY = 3, FILE = 4 };                              // file types
enum { O_CREAT = 1, O_DIRECTORY = 2, O_EXCL = 4, O_TRUNC = 8 }; // flags of path_open
enum { APPEND = 1, NONBLOCK = 4, RIGHT_WRITE = 64 };           // descriptor flags, and the right to write
enum { CLOCK, READABLE, WRITABLE };                            // event types
enum { KEEP = 2048, ROOT = 3, FDS = 256, CLOCKS = 4, ADVICES = 6, NAME_MAX = 255 };

// A node identifies the file or directory that a descriptor refers to. Nodes from FIRST upwards are
// the files in /data.
enum { NOTHING, CHUNK, RESULT, ERRORS, TOP, DATA, FIRST };

enum { OUTPUT = 1, MEMORY = 2, DEPTH = 3, SHARED = 4 }; // failure reasons; see hostFailures in state.go

struct __attribute__((packed, aligned(4))) descriptor {
  u64 at; // the file offset, which may lie past the end
  u16 node;
  u8 flags, preopened;
};

// Workers of every release read the fields up to tail after a trap (state.go), so those must stay where they are.
struct state {
  u32 exited, code;     // whether proc_exit was called, and its argument
  u32 errors;           // bytes written to standard error: the first KEEP are in head, the last KEEP of the others in tail
  u32 input, size;      // address and size of the chunk
  u32 files;            // address of the table of files
  u32 output, written, room;
  u32 pages, most;      // current and maximum memory size as the program sees it
  u32 refused;          // failure reason if the host itself trapped, or 0
  u64 now, seed;
  u8 head[KEEP], tail[KEEP];
  struct descriptor fds[FDS];
  u32 seeded;           // whether seed has been derived from the chunk
};
_Static_assert(sizeof(struct state) <= 8192, "the state must fit into StateBytes");
#define S ((volatile struct state *)base())
#define AT(type, p) (*(volatile type *)(p))

static __attribute__((always_inline, noreturn)) void refuse(u32 reason) {
  S->refused = reason;
  __builtin_trap();
}
EXPORT("deep") void deep(void) { refuse(DEPTH); }

EXPORT("shardy_alloc") u32 shardy_alloc(u32 n) {
  if (n > args()) refuse(MEMORY);
  return (args() - n) & ~15u;
}

// The file table is written by encodeFiles in settings.go. It has the number of files and then, for
// each file, the offset and length of its name and of its content. Offsets are relative to the
// start of the table.
#define FILES AT(u32, S->files)
#define ENTRY(node) (S->files + 16 * ((node) - FIRST + 1))

// shardy_run runs the program on a chunk. The output may be 4 MiB larger than the chunk, but at
// most 16 MiB.
EXPORT("shardy_run") u64 shardy_run(u32 input, u32 n) {
  u32 lowest = input;
  S->files = (args() + 16 + AT(u32, args() + 4) + AT(u32, args() + 12) + 15) & ~15u;
  for (u32 node = FIRST; node < FIRST + FILES; node++) {
    u32 size = AT(u32, ENTRY(node) + 12);
    if (AT(u32, ENTRY(node) + 8)) continue;
    if (size > n) refuse(SHARED); // the contents of shared files precede the chunk in the input
    AT(u32, ENTRY(node) + 8) = input - S->files;
    input += size;
    n -= size;
  }
  u32 room = n + (4u << 20);
  if (room > 16u << 20) room = 16u << 20;
  S->input = input;
  S->size = n;
  if (lowest < room) refuse(MEMORY);
  S->room = room;
  S->output = (lowest - room) & ~15u;
  S->pages = first_pages();
  S->most = S->output >> 16;
  if (S->most < S->pages) refuse(MEMORY);
  if (most_pages() && most_pages() < S->most) S->most = most_pages();
  S->fds[0].node = CHUNK;
  S->fds[1].node = RESULT;
  S->fds[2].node = ERRORS;
  S->fds[ROOT].node = TOP;
  S->fds[ROOT].preopened = 1;
  start();
  return (u64)S->output << 32 | S->written;
}

EXPORT("memory.size") u32 memory_size(void) { return S->pages; }

EXPORT("memory.grow") u32 memory_grow(u32 n) {
  u32 before = S->pages;
  if (before > S->most || n > S->most - before) return ~0u;
  S->pages = before + n;
  return before;
}

EXPORT("proc_exit") void proc_exit(u32 code) {
  S->exited = 1;
  S->code = code;
  if (code) __builtin_trap();
  set_exited();
}

// Settings.encode in settings.go writes the count and total size of the arguments and of the
// environment, and then the strings.
static __attribute__((always_inline)) u32 sizes(u32 which, u32 n, u32 size) {
  AT(u32, n) = AT(u32, args() + which);
  AT(u32, size) = AT(u32, args() + which + 4);
  return SUCCESS;
}
static __attribute__((always_inline)) u32 list(u32 which, u32 texts, u32 v, u32 buf) {
  u32 n = AT(u32, args() + which), size = AT(u32, args() + which + 4);
  __builtin_memcpy((void *)buf, (void *)texts, size);
  for (; n; n--, v += 4) {
    AT(u32, v) = buf;
    while (AT(u8, buf++)) {}
  }
  return SUCCESS;
}
EXPORT("args_sizes_get") u32 args_sizes_get(u32 n, u32 size) { return sizes(0, n, size); }
EXPORT("args_get") u32 args_get(u32 v, u32 buf) { return list(0, args() + 16, v, buf); }
EXPORT("environ_sizes_get") u32 environ_sizes_get(u32 n, u32 size) { return sizes(8, n, size); }
EXPORT("environ_get") u32 environ_get(u32 v, u32 buf) { return list(8, args() + 16 + AT(u32, args() + 4), v, buf); }

EXPORT("clock_time_get") u32 clock_time_get(u32 id, u64 precision, u32 p) {
  if (id >= CLOCKS) return INVAL;
  AT(u64, p) = S->now += 1000;
  return SUCCESS;
}
EXPORT("clock_res_get") u32 clock_res_get(u32 id, u32 p) {
  if (id >= CLOCKS) return INVAL;
  AT(u64, p) = 1000;
  return SUCCESS;
}

// mix is the finalizer of SplitMix64: a bijection in which every input bit affects every output bit.
static __attribute__((always_inline)) u64 mix(u64 x) {
  x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u;
  x = (x ^ x >> 27) * 0x94d049bb133111ebu;
  return x ^ x >> 31;
}

// hash_chunk depends on the length and on every byte of the chunk. It is not cryptographic.
static u64 hash_chunk(void) {
  u32 at = S->input, end = at + S->size;
  u64 hash = mix(S->size + 1ull);
  for (; end - at >= 8; at += 8) hash = mix(hash ^ AT(u64, at));
  for (; at < end; at++) hash = mix(hash ^ AT(u8, at));
  return hash;
}

// The chunk is hashed at the first call, so a program that uses no random numbers spends no fuel on it.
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

static u32 node_of(u32 fd) { return fd < FDS ? S->fds[fd].node : NOTHING; }
static u32 is_folder(u32 node) { return node == TOP || node == DATA; }
static u32 can_read(u32 node) { return node == CHUNK || node >= FIRST; }
static u32 can_write(u32 node) { return node == RESULT || node == ERRORS; }
static u32 size_of(u32 node) { return node == CHUNK ? S->size : node >= FIRST ? AT(u32, ENTRY(node) + 12) : 0; }

EXPORT("fd_write") u32 fd_write(u32 fd, u32 iov, u32 n, u32 p) {
  u32 node = node_of(fd), total = 0;
  if (!can_write(node)) return BADF;
  for (; n; n--, iov += 8) {
    u32 from = AT(u32, iov), size = AT(u32, iov + 4);
    total += size;
    if (node == RESULT) {
      if (size > S->room - S->written) refuse(OUTPUT);
      __builtin_memcpy((void *)(S->output + S->written), (void *)from, size);
      S->written += size;
    } else {
      for (u32 i = 0; i < size; i++, S->errors++) {
        u32 at = S->errors;
        *(at < KEEP ? &S->head[at] : &S->tail[at % KEEP]) = AT(u8, from + i);
      }
    }
  }
  AT(u32, p) = total;
  return SUCCESS;
}

static u32 copy(u32 node, u64 offset, u32 iov, u32 n) {
  u32 total = 0, end = size_of(node), begin = node == CHUNK ? S->input : S->files + AT(u32, ENTRY(node) + 8);
  u32 at = offset < end ? offset : end;
  for (; n; n--, iov += 8) {
    u32 to = AT(u32, iov), size = AT(u32, iov + 4);
    if (size > end - at) size = end - at;
    __builtin_memcpy((void *)to, (void *)(begin + at), size);
    at += size;
    total += size;
  }
  return total;
}
EXPORT("fd_read") u32 fd_read(u32 fd, u32 iov, u32 n, u32 p) {
  u32 node = node_of(fd);
  if (!can_read(node)) return is_folder(node) ? ISDIR : BADF;
  S->fds[fd].at += AT(u32, p) = copy(node, S->fds[fd].at, iov, n);
  return SUCCESS;
}
EXPORT("fd_pread") u32 fd_pread(u32 fd, u32 iov, u32 n, u64 at, u32 p) {
  u32 node = node_of(fd);
  if (!can_read(node)) return is_folder(node) ? ISDIR : BADF;
  if ((i64)at < 0) return INVAL;
  AT(u32, p) = copy(node, at, iov, n);
  return SUCCESS;
}
EXPORT("fd_seek") u32 fd_seek(u32 fd, u64 offset, u32 whence, u32 p) {
  u32 node = node_of(fd);
  if (!can_read(node)) return !node ? BADF : is_folder(node) ? ISDIR : SPIPE;
  u64 to = offset + (whence == 1 ? S->fds[fd].at : whence == 2 ? size_of(node) : 0);
  if (whence > 2 || (i64)to < 0) return INVAL; // before the start, or an overflow
  S->fds[fd].at = to;
  AT(u64, p) = to;
  return SUCCESS;
}
EXPORT("fd_tell") u32 fd_tell(u32 fd, u32 p) { return fd_seek(fd, 0, 1, p); }
EXPORT("fd_advise") u32 fd_advise(u32 fd, u64 at, u64 n, u32 advice) {
  return !node_of(fd) ? BADF : advice >= ADVICES ? INVAL : SUCCESS;
}

EXPORT("fd_fdstat_get") u32 fd_fdstat_get(u32 fd, u32 p) {
  u32 node = node_of(fd);
  if (!node) return BADF;
  AT(u64, p) = (is_folder(node) ? DIRECTORY : FILE) | S->fds[fd].flags << 16;
  AT(u64, p + 8) = ~0ull;
  AT(u64, p + 16) = ~0ull;
  return SUCCESS;
}
static u32 stat(u32 node, u32 p) {
  for (u32 i = 0; i < 64; i += 8) AT(u64, p + i) = 0;
  AT(u64, p + 8) = node;
  AT(u64, p + 16) = is_folder(node) ? DIRECTORY : FILE;
  AT(u64, p + 24) = 1;
  AT(u64, p + 32) = size_of(node);
  return SUCCESS;
}
EXPORT("fd_filestat_get") u32 fd_filestat_get(u32 fd, u32 p) { return node_of(fd) ? stat(node_of(fd), p) : BADF; }
EXPORT("fd_fdstat_set_flags") u32 fd_fdstat_set_flags(u32 fd, u32 flags) {
  if (!node_of(fd)) return BADF;
  S->fds[fd].flags = flags & (APPEND | NONBLOCK); // they are only reported: no call blocks, and every write appends
  return SUCCESS;
}
EXPORT("fd_close") u32 fd_close(u32 fd) {
  if (!node_of(fd)) return BADF;
  S->fds[fd].node = NOTHING;
  S->fds[fd].preopened = 0;
  return SUCCESS;
}
EXPORT("fd_renumber") u32 fd_renumber(u32 from, u32 to) {
  if (!node_of(from) || !node_of(to)) return BADF;
  if (from == to) return SUCCESS;
  S->fds[to].at = S->fds[from].at;
  S->fds[to].node = S->fds[from].node;
  S->fds[to].flags = S->fds[from].flags;
  S->fds[to].preopened = S->fds[from].preopened;
  return fd_close(from);
}
EXPORT("fd_sync") u32 fd_sync(u32 fd) { return node_of(fd) ? SUCCESS : BADF; }
EXPORT("fd_datasync") u32 fd_datasync(u32 fd) { return fd_sync(fd); }

// The only preopened directory is /. It contains /data if the program has files.
static u32 is_preopened(u32 fd) { return fd < FDS && S->fds[fd].preopened; }
EXPORT("fd_prestat_get") u32 fd_prestat_get(u32 fd, u32 p) {
  if (!is_preopened(fd)) return BADF;
  AT(u64, p) = 1ull << 32;
  return SUCCESS;
}
EXPORT("fd_prestat_dir_name") u32 fd_prestat_dir_name(u32 fd, u32 p, u32 n) {
  if (!is_preopened(fd)) return BADF;
  if (!n) return NAMETOOLONG;
  AT(u8, p) = '/';
  return SUCCESS;
}

static u32 is_named(u32 node, u32 name, u32 n) {
  if (AT(u32, ENTRY(node) + 4) != n) return 0;
  u32 own = S->files + AT(u32, ENTRY(node));
  while (n && AT(u8, own + n - 1) == AT(u8, name + n - 1)) n--;
  return !n;
}

// child returns the node that has a name in a directory, or NOTHING.
static u32 child(u32 folder, u32 name, u32 size) {
  if (size == 1 && AT(u8, name) == '.') return folder;
  if (size == 2 && AT(u8, name) == '.' && AT(u8, name + 1) == '.') return TOP;
  if (folder == TOP) return FILES && size == 4 && AT(u32, name) == 0x61746164 ? DATA : NOTHING; // "data"
  for (u32 node = FIRST; node < FIRST + FILES; node++)
    if (is_named(node, name, size)) return node;
  return NOTHING;
}

// walk resolves a path relative to a descriptor. It returns the node, NOTHING if only the last component is missing, or a
// negated error number.
static int walk(u32 fd, u32 path, u32 n) {
  u32 node = node_of(fd);
  if (!node) return -BADF;
  if (!is_folder(node)) return -NOTDIR;
  if (!n) return -NOENT;
  for (u32 end = path + n; path < end; path++) {
    u32 name = path;
    while (path < end && AT(u8, path) != '/') path++;
    if (path == name) continue;
    if (path - name > NAME_MAX) return -NAMETOOLONG;
    node = child(node, name, path - name);
    if (path < end && !is_folder(node)) return node ? -NOTDIR : -NOENT; // a slash follows
  }
  return node;
}
static u32 walk_error(int node) { return node < 0 ? -node : node ? SUCCESS : NOENT; }

EXPORT("path_open") u32 path_open(u32 fd, u32 look, u32 path, u32 n, u32 how, u64 rights, u64 inherit, u32 flags, u32 p) {
  int node = walk(fd, path, n);
  if (!node && how & O_CREAT) return ROFS;
  if (node <= 0) return walk_error(node);
  if (how & O_CREAT && how & O_EXCL) return EXIST;
  if (how & O_DIRECTORY && !is_folder(node)) return NOTDIR;
  if (how & O_TRUNC || rights & RIGHT_WRITE) return is_folder(node) ? ISDIR : ROFS;
  if (how & O_CREAT && is_folder(node)) return ISDIR;
  for (u32 free = 0; free < FDS; free++) {
    if (S->fds[free].node) continue;
    S->fds[free].node = node;
    S->fds[free].at = 0;
    AT(u32, p) = free;
    return fd_fdstat_set_flags(free, flags);
  }
  return MFILE;
}
EXPORT("path_filestat_get") u32 path_filestat_get(u32 fd, u32 look, u32 path, u32 n, u32 p) {
  int node = walk(fd, path, n);
  return node > 0 ? stat(node, p) : walk_error(node);
}
EXPORT("path_readlink") u32 path_readlink(u32 fd, u32 path, u32 n, u32 buf, u32 size, u32 p) {
  int node = walk(fd, path, n);
  return node > 0 ? INVAL : walk_error(node);
}

// A directory entry is 24 bytes followed by the name. The last entry may be truncated; the caller
// then requests it again.
EXPORT("fd_readdir") u32 fd_readdir(u32 fd, u32 buf, u32 n, u64 cookie, u32 p) {
  u32 folder = node_of(fd), used = 0;
  if (!is_folder(folder)) return folder ? NOTDIR : BADF;
  u32 entries = folder == DATA ? FILES : FILES != 0;
  for (; cookie < entries && used < n; cookie++) {
    u32 node = folder == DATA ? FIRST + (u32)cookie : DATA, name = 0, size = 4;
    if (folder == DATA) {
      name = S->files + AT(u32, ENTRY(node));
      size = AT(u32, ENTRY(node) + 4);
    }
    for (u32 i = 0; i < 24 + size && used < n; i++, used++) {
      u64 field = i < 8 ? cookie + 1 : i < 16 ? node : i < 20 ? size : i < 24 ? (is_folder(node) ? DIRECTORY : FILE) : 0;
      u8 byte = field >> 8 * (i < 16 ? i & 7 : i & 3);
      if (i >= 24) byte = name ? AT(u8, name + i - 24) : 0x61746164 >> 8 * (i - 24);
      AT(u8, buf + used) = byte;
    }
  }
  AT(u32, p) = used;
  return SUCCESS;
}

EXPORT("sched_yield") u32 sched_yield(void) { return SUCCESS; }

// delay returns the nanoseconds until a subscription has its event. Descriptors are always ready, and errors are immediate.
static u64 delay(u32 subscription) {
  if (AT(u8, subscription + 8) != CLOCK || AT(u32, subscription + 16) >= CLOCKS) return 0;
  u64 timeout = AT(u64, subscription + 24);
  if (!(AT(u16, subscription + 40) & 1)) return timeout; // relative
  return timeout > S->now ? timeout - S->now : 0;
}

// Waiting takes no time: the clock jumps to the earliest event, and the events that are due by then are reported.
EXPORT("poll_oneoff") u32 poll_oneoff(u32 in, u32 out, u32 n, u32 p) {
  if (!n) return INVAL;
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
  S->now += earliest;
  AT(u32, p) = events;
  return SUCCESS;
}
