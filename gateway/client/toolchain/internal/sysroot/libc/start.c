// This file calls a main that has parameters. The compiler names one with two of them __main_argc_argv.
#include "internal.h"
#include <wasi/api.h>

int __main_argc_argv(int, char **);

// If main returns void, the optimiser would take the use of its result for undefined behaviour.
WEAK __attribute__((optnone, noinline)) int __main_void(void) {
  size_t count, size;
  if (__wasi_args_sizes_get(&count, &size)) abort();
  char **arguments = __shardy_allocate((count + 1) * sizeof *arguments + size);
  if (__wasi_args_get((uint8_t **)arguments, (uint8_t *)(arguments + count + 1))) abort();
  arguments[0] = getenv("SHARDY_PROGRAM_NAME") ?: arguments[0]; // Some programs choose their task by their name.
  program_invocation_name = arguments[0];
  program_invocation_short_name = arguments[0];
  return __main_argc_argv(count, arguments);
}
