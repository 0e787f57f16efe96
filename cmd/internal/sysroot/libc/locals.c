// Without shared memory, the compiler turns thread-local variables into global ones. Each thread must still have its
// own values, so they are exchanged when another thread runs. `shardy cc` lists the variables in this table after the
// link.
#include "internal.h"

enum { VARIABLES = 512 };
static volatile struct {
  char marker[24];
  struct { char *address; size_t size; } variables[VARIABLES + 1];
} table = {.marker = "shardy.thread_locals.v1"};

static char *initial;
static size_t total;

__attribute__((constructor(101))) static void keep_initial_values(void) {
  for (int i = 0; table.variables[i].size; i++) total += table.variables[i].size;
  char *to = initial = __shardy_allocate(total);
  for (int i = 0; table.variables[i].size; i++) to = mempcpy(to, table.variables[i].address, table.variables[i].size);
}

char *__shardy_new_locals(void) { return memcpy(__shardy_allocate(total), initial, total); }

void __shardy_swap_locals(char *values) {
  for (int i = 0; table.variables[i].size; i++) {
    char *variable = table.variables[i].address;
    for (size_t left = table.variables[i].size; left; left--) {
      char byte = *variable;
      *variable++ = *values;
      *values++ = byte;
    }
  }
}
