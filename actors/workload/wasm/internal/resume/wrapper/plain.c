// This is the job interface of a module that has stacks, but neither segments nor pauses.
#include "frames.h"

u32 EXPORT(shardy_alloc)(u32 size) { return alloc(size); }

u64 EXPORT(shardy_run)(u32 input, u32 size) {
  set_cursor(FRAMES);
  AT(u64, RESULTS) = run(input, size);
  resume(FRAMES_END);
  return AT(u64, RESULTS);
}
