// This file implements the calls that take a path.
#include "host.h"

enum { O_CREAT = 1, O_DIRECTORY = 2, O_EXCL = 4, O_TRUNC = 8 }; // flags of path_open
enum { RIGHT_READ = 2, RIGHT_WRITE = 64 };

// dots returns 1 if the name that walk has left in the state is ".", 2 if it is "..", and otherwise 0.
static u32 dots(void) {
  u32 size = S->name_size;
  return size <= 2 && AT(u8, S->name) == '.' && AT(u8, S->name + size - 1) == '.' ? size : 0;
}

// look_up returns the node that a name in a directory stands for. A --data directory that is itself named "data" cannot
// be copied into a working directory of /, so data/x stands for /data/data/x unless /data/x exists.
static u32 look_up(u32 directory, u32 name, u32 size) {
  u32 node = child(directory, name, size);
  if (!node && directory == EXTRAS->data) return child(EXTRAS->nested, name, size);
  return is_random(node) && IMAGE->flags & BATCHED ? NOTHING : node;
}

// walk resolves a path relative to a descriptor. It returns the node, NOTHING if only the last element is missing, or a negated
// error number.
static int walk(u32 fd, u32 path, u32 n) {
  u32 node = node_of(fd);
  S->directory = S->name_size = 0;
  if (!node) return -BADF;
  if (!is_directory(node)) return -NOTDIR;
  if (!n) return -NOENT;
  for (u32 end = path + n; path < end; path++) {
    u32 name = path;
    for (; path < end && AT(u8, path) != '/'; path++)
      if (!AT(u8, path)) return -INVAL;
    if (path == name) continue;
    if (!node) return -NOENT;
    if (path - name > NAME_MAX) return -NAMETOOLONG;
    S->directory = node;
    S->name = name;
    S->name_size = path - name;
    S->slash = path < end;
    if (dots() == 1) continue;
    if (!N(node)->parent) return -NOENT; // the directory has been removed
    node = dots() ? N(node)->parent : look_up(node, name, path - name);
    if (node && S->slash && !is_directory(node)) return -NOTDIR;
  }
  return node;
}
static u32 walk_error(int node) { return node < 0 ? -node : node ? SUCCESS : NOENT; }

static u32 is_mutable(u32 node) { return N(node)->flags & MUTABLE; }
static u32 is_fixed(u32 node) { return node < FIXED_NODES || node == WORK || !is_mutable(node); }

// needs_output_files reports whether the last walk has ended at /out, and that directory does not exist.
static u32 needs_output_files(void) {
  if (IMAGE->flags & OUTPUT_FILES || S->directory != ROOT || S->name_size != 3) return 0;
  return AT(u16, S->name) == ('o' | 'u' << 8) && AT(u8, S->name + 2) == 't';
}

// deny records that the program may not change the path that it has just walked.
static u32 deny(u32 fd, u32 path, u32 n) {
  u32 reason = TEXT("only /tmp is writable");
  if (needs_output_files())
    reason = TEXT("/out exists only with --output-files");
  else if (is_mutable(ROOT) && S->directory == ROOT)
    reason = TEXT("the names data, dev, out and tmp are reserved");
  else if (is_mutable(ROOT))
    reason = TEXT("/data and /dev are read-only");
  else if (WORK != ROOT)
    reason = TEXT("write in the working directory or in /tmp");
  else if (IMAGE->flags & OUTPUT_FILES)
    reason = TEXT("only /tmp and /out are writable");
  note_path(node_of(fd) == ROOT, path, n, reason);
  return ROFS;
}

// walk_to_create is like walk, but fails if the path is missing and cannot be created.
static int walk_to_create(u32 fd, u32 path, u32 n) {
  int node = walk(fd, path, n);
  if ((node && node != -NOENT) || !S->directory) return node;
  if (is_mutable(S->directory) && !needs_output_files()) return node;
  deny(fd, path, n);
  return node ? node : -ROFS;
}

// removal_error returns the reason why the result of a walk cannot be taken out of its directory, if there is one.
static u32 removal_error(int node, u32 fd, u32 path, u32 n) {
  if (node <= 0) return walk_error(node);
  if (is_fixed(node)) return deny(fd, path, n);
  return !S->name_size || dots() ? INVAL : SUCCESS;
}

static u32 is_device(u32 node) { return N(node)->parent == DEV; }

EXPORT("path_open") u32 path_open(u32 fd, u32 look, u32 path, u32 n, u32 how, u64 rights, u64 inherit, u32 flags, u32 p) {
  u32 free = 0, write = !!(rights & RIGHT_WRITE);
  while (free < FDS && S->fds[free].node) free++;
  if (free == FDS) return MFILE;
  if (how & O_CREAT && how & O_DIRECTORY) return INVAL;
  int node = how & O_CREAT ? walk_to_create(fd, path, n) : walk(fd, path, n);
  if (!node && how & O_CREAT) {
    if (S->slash) return ISDIR;
    node = create(S->directory, S->name, S->name_size, FILE);
  } else if (node <= 0) {
    return walk_error(node);
  } else if (how & O_CREAT && how & O_EXCL) {
    return EXIST;
  } else if (is_directory(node)) {
    if (how & O_CREAT && is_fixed(node) && is_mutable(ROOT)) deny(fd, path, n);
    if (write || how & (O_CREAT | O_TRUNC)) return ISDIR;
  } else if (how & O_DIRECTORY) {
    return NOTDIR;
  } else if (!is_device(node) && (write || how & O_TRUNC)) {
    if (!is_mutable(node)) return deny(fd, path, n);
    if (how & O_TRUNC) {
      adopt(node, 0);
      release(content_of(node));
    }
  }
  open_as(free, node, !write || rights & RIGHT_READ, write && node != STDIN);
  AT(u32, p) = free;
  return fd_fdstat_set_flags(free, flags);
}

EXPORT("path_filestat_get") u32 path_filestat_get(u32 fd, u32 look, u32 path, u32 n, u32 p) {
  int node = walk(fd, path, n);
  return node > 0 ? stat(node, p) : walk_error(node);
}
EXPORT("path_filestat_set_times") u32 path_filestat_set_times(u32 fd, u32 look, u32 path, u32 n, u64 accessed, u64 modified, u32 which) {
  int node = walk(fd, path, n);
  return node <= 0 ? walk_error(node) : is_mutable(node) || is_device(node) ? SUCCESS : deny(fd, path, n);
}
EXPORT("path_readlink") u32 path_readlink(u32 fd, u32 path, u32 n, u32 buf, u32 size, u32 p) {
  int node = walk(fd, path, n);
  return node > 0 ? INVAL : walk_error(node);
}

EXPORT("path_create_directory") u32 path_create_directory(u32 fd, u32 path, u32 n) {
  int node = walk_to_create(fd, path, n);
  if (node) return node < 0 ? -node : EXIST;
  create(S->directory, S->name, S->name_size, DIRECTORY);
  return SUCCESS;
}

// remove deletes a node, which must be an empty directory if directory is set, and otherwise a file.
static u32 remove(u32 node, u32 directory) {
  if (is_directory(node) != directory) return directory ? NOTDIR : ISDIR;
  if (N(node)->children) return NOTEMPTY;
  detach(node);
  collect(node);
  return SUCCESS;
}
static u32 remove_path(u32 fd, u32 path, u32 n, u32 directory) {
  int node = walk(fd, path, n);
  u32 error = removal_error(node, fd, path, n);
  return error ? error : remove(node, directory);
}
EXPORT("path_unlink_file") u32 path_unlink_file(u32 fd, u32 path, u32 n) { return remove_path(fd, path, n, 0); }
EXPORT("path_remove_directory") u32 path_remove_directory(u32 fd, u32 path, u32 n) { return remove_path(fd, path, n, 1); }

static u32 contains(u32 ancestor, u32 node) {
  while (node != ancestor && node != ROOT) node = N(node)->parent;
  return node == ancestor;
}

EXPORT("path_rename") u32 path_rename(u32 fd, u32 path, u32 n, u32 new_fd, u32 new_path, u32 new_n) {
  int node = walk(fd, path, n);
  if (node < 0) return -node;
  u32 error = removal_error(node, fd, path, n);
  int old = walk_to_create(new_fd, new_path, new_n);
  if (old < 0) return -old;
  if (error || (old && (error = removal_error(old, new_fd, new_path, new_n)))) return error;
  if (old == node) return SUCCESS;
  if (S->slash && !is_directory(node)) return NOTDIR;
  if (contains(node, S->directory)) return INVAL;
  if (old && contains(old, node)) return NOTEMPTY;
  if (old && (error = remove(old, is_directory(node)))) return error;
  if (N(node)->flags & GIVEN)
    for (u32 moved = node; moved; moved = successor(moved, node)) adopt(moved, ~0u);
  detach(node);
  attach(node, S->directory, S->name, S->name_size);
  return SUCCESS;
}
