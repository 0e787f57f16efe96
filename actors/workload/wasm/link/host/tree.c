// This file maintains the nodes of the file system and the directories that list them.
#include "host.h"

static u32 is_named(u32 node, u32 directory, u32 name, u32 n) {
  if (N(node)->parent != directory || N(node)->name.size != n) return 0;
  u32 own = N(node)->name.at;
  while (n && AT(u8, own + n - 1) == AT(u8, name + n - 1)) n--;
  return !n;
}

// find returns the link that refers to a directory's child, or that would if the child existed. All names form one digital
// search tree, in which successive bits of a hash select the branch. find in image.go builds the same tree.
static volatile u32 *find(u32 directory, u32 name, u32 size) {
  u32 hash = directory * 0x9e3779b1u;
  for (u32 i = 0; i < size; i++) hash = (__builtin_rotateleft32(hash, 5) ^ AT(u8, name + i)) * 0x9e3779b1u;
  volatile u32 *link = &IMAGE->names;
  for (; *link && !is_named(*link, directory, name, size); hash = __builtin_rotateleft32(hash, 1)) link = &N(*link)->branch[hash >> 31];
  return link;
}

// child returns the node that has a name in a directory, or NOTHING.
u32 child(u32 directory, u32 name, u32 size) { return *find(directory, name, size); }

// attach enters a node without a parent into a directory, under a name that is not in use. The name must not be in the heap.
void attach(u32 node, u32 directory, u32 name, u32 size) {
  S->changed = 1;
  resize(name_of(node), size);
  move(N(node)->name.at, name, size);
  u32 slot = N(directory)->vacancy;
  if (slot) {
    N(directory)->vacancy = SLOT(directory, --slot) & ~VACANT;
  } else {
    slot = N(directory)->content.size / 4;
    resize(content_of(directory), 4 * (slot + 1));
  }
  SLOT(directory, slot) = node;
  N(directory)->children++;
  N(node)->slot = slot;
  N(node)->parent = directory;
  N(node)->branch[0] = N(node)->branch[1] = NOTHING;
  *find(directory, name, size) = node;
}

// detach removes a node from its directory. The other children keep their slots, so a listing in progress misses none of them.
void detach(u32 node) {
  S->changed = 1;
  volatile struct node *n = N(node), *parent = N(n->parent);
  volatile u32 *link = find(n->parent, n->name.at, n->name.size), *last = link;
  while (N(*last)->branch[0] || N(*last)->branch[1]) last = &N(*last)->branch[!N(*last)->branch[0]];
  u32 leaf = *last; // any leaf below a node can take its place in the search tree
  *last = NOTHING;
  if (leaf != node) {
    N(leaf)->branch[0] = n->branch[0];
    N(leaf)->branch[1] = n->branch[1];
    *link = leaf;
  }
  SLOT(n->parent, n->slot) = VACANT | parent->vacancy;
  parent->vacancy = n->slot + 1;
  if (!--parent->children) {
    release(content_of(n->parent));
    parent->vacancy = 0;
  }
  n->parent = NOTHING;
}

// create makes an empty file or directory.
u32 create(u32 directory, u32 name, u32 size, u32 type) {
  u32 node = S->unused;
  if (node) {
    S->unused = N(node)->slot;
  } else {
    node = IMAGE->count + S->nodes.size / sizeof(struct node);
    resize(NODES, S->nodes.size + sizeof(struct node));
  }
  zero((u32)N(node), sizeof(struct node));
  N(node)->type = type;
  N(node)->flags = MUTABLE;
  attach(node, directory, name, size);
  return node;
}

// collect frees a node if neither a directory nor a descriptor refers to it.
void collect(u32 node) {
  if (N(node)->parent || N(node)->opened) return;
  release(content_of(node));
  release(name_of(node));
  N(node)->slot = S->unused;
  S->unused = node;
}

// adopt turns a GIVEN node into one of the program's own. A file keeps at most limit bytes.
void adopt(u32 node, u64 limit) {
  volatile struct node *n = N(node);
  if (!(n->flags & GIVEN)) return;
  S->changed = 1;
  if (n->flags & SHARED) n->content.at += S->shared;
  n->flags = MUTABLE;
  if (n->type == FILE) resize(content_of(node), limit < n->content.size ? limit : n->content.size);
}

// successor returns the next node below top in preorder, or NOTHING. It omits /data, /dev, /out and /tmp.
u32 successor(u32 node, u32 top) {
  for (u32 slot = 0;; node = N(node)->parent) {
    while (is_directory(node) && slot < N(node)->content.size / 4) {
      u32 next = SLOT(node, slot++);
      if (!(next & VACANT) && next >= FIXED_NODES && N(next)->flags & MUTABLE) return next;
    }
    if (node == top) return NOTHING;
    slot = N(node)->slot + 1;
  }
}
