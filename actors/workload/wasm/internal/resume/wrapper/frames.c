// This file resumes the frames of a program that has no stacks of its own for them. stacks.c replaces it for the others.
#include "frames.h"

u32 resume(u32 pending) {
  while (pending < FRAMES_END && !stopped()) pending = resume_pending(pending);
  return pending;
}
