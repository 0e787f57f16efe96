// On Linux, an allocation of any plausible size does not fail, so programs are not tested for that. Streams
// swallow bad_alloc, and a null pointer can be written to here, so either would give a wrong result.
#include "internal.h"

static bool may_fail;

// getenv may allocate, so sbrk cannot call it.
__attribute__((constructor(101))) static void read_setting(void) { may_fail = getenv("SHARDY_MALLOC_MAY_FAIL"); }

void *sbrk(intptr_t bytes) {
  enum { PAGE = 65536, IMPLAUSIBLE = 1L << 40 };
  size_t old = bytes < 0 ? SIZE_MAX : __builtin_wasm_memory_grow(0, ((size_t)bytes + PAGE - 1) / PAGE);
  if (old != SIZE_MAX) return (void *)(old * PAGE);
  if (bytes > 0 && bytes < IMPLAUSIBLE && !may_fail) __shardy_fail("out of memory", "raise --memory");
  return (void *)(intptr_t)fail_with(ENOMEM);
}
