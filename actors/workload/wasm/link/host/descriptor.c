// This file implements the calls that operate on a descriptor.
#include "host.h"

enum { APPEND = 1, NONBLOCK = 4 }; // descriptor flags
enum { ADVICES = 6 };

void open_as(u32 fd, u32 node, u32 readable, u32 writable) {
  zero((u32)&S->fds[fd], sizeof(struct descriptor));
  S->fds[fd].node = node;
  S->fds[fd].readable = readable && !(N(node)->flags & STREAM);
  S->fds[fd].writable = writable;
  N(node)->opened++;
}

static u32 size_of(u32 node) { return is_directory(node) || N(node)->flags & STREAM ? 0 : N(node)->content.size; }

// extend pads a file with zeros to at least the given size.
static void extend(u32 node, u64 size) {
  u32 before = N(node)->content.size;
  if (size <= before) return;
  adopt(node, before);
  resize(content_of(node), size);
  zero(N(node)->content.at + before, size - before);
}

static u32 write_at(u32 node, u64 at, u32 iov, u32 n) {
  u32 total = 0;
  for (; n; n--, iov += 8) {
    u32 from = AT(u32, iov), size = AT(u32, iov + 4);
    total += size;
    if (node == STDERR && size) keep_errors(from, size);
    if ((node == STDERR && !(IMAGE->flags & KEEP_STDERR)) || N(node)->type == DEVICE || !size) continue;
    adopt(node, ~0u);
    if (at > N(node)->content.size) extend(node, at);
    if (at + size > N(node)->content.size) resize(content_of(node), at + size);
    move(N(node)->content.at + at, from, size);
    at += size;
  }
  if (node == STDOUT) keep_output(total);
  return total;
}

INLINE u32 can_write(u32 fd) { return fd < FDS && S->fds[fd].writable; }

EXPORT("fd_write") u32 fd_write(u32 fd, u32 iov, u32 n, u32 p) {
  if (!can_write(fd)) return BADF;
  u32 node = S->fds[fd].node;
  u64 at = S->fds[fd].append || N(node)->flags & STREAM ? N(node)->content.size : S->fds[fd].at;
  u32 total = AT(u32, p) = write_at(node, at, iov, n);
  if (total && node != NUL) S->fds[fd].at = at + total;
  return SUCCESS;
}
EXPORT("fd_pwrite") u32 fd_pwrite(u32 fd, u32 iov, u32 n, u64 at, u32 p) {
  if (!can_write(fd)) return BADF;
  if (N(node_of(fd))->flags & STREAM) return SPIPE;
  if ((i64)at < 0) return INVAL;
  AT(u32, p) = write_at(node_of(fd), at, iov, n);
  return SUCCESS;
}

static u32 resize_error(u32 fd) { return !can_write(fd) ? BADF : N(node_of(fd))->flags & MUTABLE ? SUCCESS : INVAL; }

EXPORT("fd_filestat_set_size") u32 fd_filestat_set_size(u32 fd, u64 size) {
  if (resize_error(fd)) return resize_error(fd);
  if ((i64)size < 0) return INVAL;
  adopt(node_of(fd), size);
  extend(node_of(fd), size);
  resize(content_of(node_of(fd)), size);
  return SUCCESS;
}
EXPORT("fd_allocate") u32 fd_allocate(u32 fd, u64 at, u64 n) {
  if (resize_error(fd)) return resize_error(fd);
  if ((i64)(at | n) < 0) return INVAL;
  extend(node_of(fd), at + n);
  return SUCCESS;
}

// Files have no times, but programs that copy or unpack files expect to be able to set them.
EXPORT("fd_filestat_set_times") u32 fd_filestat_set_times(u32 fd, u64 accessed, u64 modified, u32 which) {
  return !node_of(fd) ? BADF : can_write(fd) || N(node_of(fd))->flags & MUTABLE ? SUCCESS : ROFS;
}

static u32 read_error(u32 fd) { return is_directory(node_of(fd)) ? ISDIR : fd < FDS && S->fds[fd].readable ? SUCCESS : BADF; }

static u32 read_at(u32 node, u64 offset, u32 iov, u32 n) {
  u32 total = 0, end = N(node)->content.size, begin = N(node)->content.at + (N(node)->flags & SHARED ? S->shared : 0);
  u32 at = offset < end ? offset : end;
  for (; n; n--, iov += 8) {
    u32 size = AT(u32, iov + 4);
    if (is_random(node)) {
      random_get(AT(u32, iov), size);
    } else {
      size = min(size, end - at);
      move(AT(u32, iov), begin + at, size);
    }
    at += size;
    total += size;
  }
  return total;
}
EXPORT("fd_read") u32 fd_read(u32 fd, u32 iov, u32 n, u32 p) {
  if (read_error(fd)) return read_error(fd);
  S->fds[fd].at += AT(u32, p) = read_at(node_of(fd), S->fds[fd].at, iov, n);
  return SUCCESS;
}
EXPORT("fd_pread") u32 fd_pread(u32 fd, u32 iov, u32 n, u64 at, u32 p) {
  if (read_error(fd)) return read_error(fd);
  if ((i64)at < 0) return INVAL;
  AT(u32, p) = read_at(node_of(fd), at, iov, n);
  return SUCCESS;
}

EXPORT("fd_seek") u32 fd_seek(u32 fd, u64 offset, u32 whence, u32 p) {
  u32 node = node_of(fd);
  if (!node) return BADF;
  if (is_directory(node)) return ISDIR;
  if (N(node)->flags & STREAM) return SPIPE;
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
  if (!node_of(fd)) return BADF;
  AT(u64, p) = N(node_of(fd))->type | (S->fds[fd].append * APPEND | S->fds[fd].nonblock * NONBLOCK) << 16;
  AT(u64, p + 8) = ~0ull;
  AT(u64, p + 16) = ~0ull;
  return SUCCESS;
}
EXPORT("fd_fdstat_set_flags") u32 fd_fdstat_set_flags(u32 fd, u32 flags) {
  if (!node_of(fd)) return BADF;
  S->fds[fd].append = !!(flags & APPEND);
  S->fds[fd].nonblock = !!(flags & NONBLOCK); // this is only reported, since no call blocks
  return SUCCESS;
}

u32 stat(u32 node, u32 p) {
  zero(p, 64);
  AT(u64, p + 8) = node;
  AT(u64, p + 16) = N(node)->type;
  AT(u64, p + 24) = N(node)->parent != NOTHING;
  AT(u64, p + 32) = size_of(node);
  return SUCCESS;
}
EXPORT("fd_filestat_get") u32 fd_filestat_get(u32 fd, u32 p) { return node_of(fd) ? stat(node_of(fd), p) : BADF; }

EXPORT("fd_close") u32 fd_close(u32 fd) {
  u32 node = node_of(fd);
  if (!node) return BADF;
  zero((u32)&S->fds[fd], sizeof(struct descriptor));
  N(node)->opened--;
  collect(node);
  return SUCCESS;
}
EXPORT("fd_renumber") u32 fd_renumber(u32 from, u32 to) {
  if (!node_of(from) || !node_of(to)) return BADF;
  if (from == to) return SUCCESS;
  fd_close(to);
  move((u32)&S->fds[to], (u32)&S->fds[from], sizeof(struct descriptor));
  zero((u32)&S->fds[from], sizeof(struct descriptor));
  return SUCCESS;
}
EXPORT("fd_sync") u32 fd_sync(u32 fd) { return node_of(fd) ? SUCCESS : BADF; }
EXPORT("fd_datasync") u32 fd_datasync(u32 fd) { return fd_sync(fd); }

// The only preopened directory is /.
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

// A directory entry is 24 bytes followed by the name. The last entry may be truncated; the caller then requests it again. A
// cookie is the index of a slot.
EXPORT("fd_readdir") u32 fd_readdir(u32 fd, u32 buf, u32 n, u64 cookie, u32 p) {
  u32 directory = node_of(fd), used = 0;
  if (!is_directory(directory)) return directory ? NOTDIR : BADF;
  for (; cookie < N(directory)->content.size / 4 && used < n; cookie++) {
    u32 node = SLOT(directory, (u32)cookie);
    if (node & VACANT) continue;
    u32 size = N(node)->name.size, type = N(node)->type;
    for (u32 i = 0; i < 24 && used < n; i++) {
      u64 field = i < 8 ? cookie + 1 : i < 16 ? node : size | (u64)type << 32;
      AT(u8, buf + used++) = field >> 8 * (i & 7);
    }
    size = min(size, n - used);
    move(buf + used, N(node)->name.at, size);
    used += size;
  }
  AT(u32, p) = used;
  return SUCCESS;
}
