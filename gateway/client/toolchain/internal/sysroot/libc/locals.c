// Without shared memory, the compiler turns thread-local variables into global ones, which the main thread uses. Every
// other thread has copies in the heap. After the link, `shardy cc` lists the variables in this table, and makes the code
// add a variable's displacement to its address. The heap lies above the variables, so that is never negative.
#include "internal.h"

enum { VARIABLES = 512, MAX_ALIGNMENT = 4096 };
static volatile struct {
  char marker[24];
  struct { uint32_t address, size; } variables[VARIABLES + 1];
  uint32_t displacements[VARIABLES];
} table = {.marker = "shardy.thread_locals.v1"};

static char *initial, *current;
static size_t offsets[VARIABLES], total, alignment = 16;

static char *allocate_copies(void) {
  char *locals = aligned_alloc(alignment, __builtin_align_up(total + 1, alignment));
  if (!locals) __shardy_fail("out of memory", "raise --memory");
  return locals;
}

__attribute__((constructor(101))) static void keep_initial_values(void) {
  for (int i = 0; table.variables[i].size; i++) {
    size_t needed = 1 << __builtin_ctz(table.variables[i].address | MAX_ALIGNMENT);
    if (needed > alignment) alignment = needed;
    offsets[i] = __builtin_align_up(total, needed);
    total = offsets[i] + table.variables[i].size;
  }
  initial = allocate_copies();
  for (int i = 0; table.variables[i].size; i++)
    memcpy(initial + offsets[i], (char *)(uintptr_t)table.variables[i].address, table.variables[i].size);
}

char *__shardy_new_locals(void) { return memcpy(allocate_copies(), initial, total); }

char *__shardy_use_locals(char *locals) {
  for (int i = 0; table.variables[i].size; i++)
    table.displacements[i] = locals ? (uintptr_t)locals + offsets[i] - table.variables[i].address : 0;
  char *previous = current;
  current = locals;
  return previous;
}
