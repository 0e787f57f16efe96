// This file is linked only if the program has a barrier of OpenMP, and so tells openmp.c whether it has.
#include "internal.h"

__attribute__((constructor(101))) static void announce(void) { __shardy_has_barriers = true; }

void __kmpc_barrier(void *at, int id) { __shardy_barrier(); }

void __kmpc_copyprivate(void *at, int id, size_t size, void *data, void (*copy)(void *, void *), int did) {
  __shardy_copy_private(data, copy);
}
