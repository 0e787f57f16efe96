// This file makes a state independent of the size of the memory, so that a chunk can continue with more.
//
// The program's own memory begins at address 0, and everything of the host is placed from the end. Until the two meet,
// the size thus affects nothing but the host's addresses, which the program never learns. Such a state is relocatable:
// it holds the addresses of a memory of 4 GiB without a workspace, and has the same bytes for every larger size.
//
// The program or a forged state can damage the host's data. No fuel limits this code, so it takes linear time for any
// content of the memory.
#include "../../../link/host/host.h"

#include "wrapper.h"

enum { TOP_WORD = 16, ADDRESS_WORD = 4 }; // distances from the end of the image; see memory.go of package link

// image_address is like image, whose result the compiler takes for a constant.
INLINE u32 image_address(void) { return AT(u32, base() - ADDRESS_WORD); }

u32 host_start(void) { return min(S->dirty, workspace()); }

// A stack that the linker has moved lies between the workspace and the image, and the program knows its addresses.
u32 is_relocatable(u32 low_end) {
  u32 started = S->pages, own_stack = image_address() == workspace() + WORKSPACE_SIZE;
  u32 apart = S->pages <= S->dirty >> 16 && low_end <= (S->dirty & ~0xffffu) && S->dirty <= workspace();
  return started && own_stack && apart && !S->cramped;
}

// rotate moves the addresses [start, start+size) to the end of the address space, and the higher ones down to start.
// That is a permutation, so a word that holds no valid address returns to its value too.
INLINE u32 rotate(u32 address, u32 start, u32 size) {
  if (address < start) return address;
  return address - start < size ? address - (start + size) : address - size;
}

INLINE u32 rotate_back(u32 address, u32 start, u32 size) { return rotate(address, start, -(start + size)); }

// convert returns an address in the other form. start is the address of the host's lowest byte in this memory.
static u32 convert(u32 address, u32 start, u32 direction) {
  u32 input_end = workspace() + 1, size = MEMORY_SIZE - WORKSPACE_SIZE - start; // An address can be that of the end.
  if (direction == TO_STATE) return rotate(rotate(address, input_end, WORKSPACE_SIZE), start, size);
  return rotate_back(rotate_back(address, start, size), input_end, WORKSPACE_SIZE);
}

// The words on the other pages are those of a new instance, and are not in the state.
static void convert_word(volatile u32 *word, u32 start, u32 direction) {
  if (is_marked((u32)word / PAGE)) *word = convert(*word, start, direction);
}

static void add_to_word(volatile u32 *word, u32 amount) {
  if (is_marked((u32)word / PAGE)) *word += amount;
}

static void convert_nodes(volatile struct node *node, u32 count, u32 start, u32 direction) {
  for (; count; count--, node++) {
    if (!(node->flags & SHARED)) convert_word(&node->content.at, start, direction);
    convert_word(&node->name.at, start, direction);
  }
}

// shift_limits converts the words from which the positions of all others follow.
static void shift_limits(u32 direction) {
  u32 sign = direction == TO_STATE ? -1 : 1, below_workspace = MEMORY_SIZE - WORKSPACE_SIZE;
  add_to_word(&AT(u32, base() - TOP_WORD), sign * MEMORY_SIZE);
  add_to_word(&AT(u32, base() - ADDRESS_WORD), sign * MEMORY_SIZE);
  add_to_word(&S->dirty, sign * below_workspace);
  add_to_word(&S->most, sign * (below_workspace >> 16));
}

void relocate(u32 direction) {
  if (direction == FROM_STATE) shift_limits(direction);
  if (!is_relocatable(0)) reject(); // The memory is too small for this state.
  u32 start = S->dirty, created = direction == TO_STATE ? S->nodes.at : convert(S->nodes.at, start, direction);
  volatile struct image *given = (volatile struct image *)image_address();
  convert_nodes((volatile struct node *)created, S->nodes.size / sizeof(struct node), start, direction);
  convert_nodes(given->nodes, given->count, start, direction);
  convert_word(&given->args.at, start, direction);
  convert_word(&given->env.at, start, direction);
  convert_word(&S->shared, start, direction);
  convert_word(&S->input, start, direction);
  convert_word(&S->floor, start, direction);
  convert_word(&S->ceiling, start, direction);
  convert_word(&S->nodes.at, start, direction);
  convert_word(&S->args.at, start, direction);
  convert_word(&S->env.at, start, direction);
  if (direction == TO_STATE) shift_limits(direction);
}
