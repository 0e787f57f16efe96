// This file has the functions that the edited listing of a Fortran file calls; see fortran_listing.go of package toolchain.
#include <complex.h>
#include <stdbool.h>
#include <stdlib.h>

_Noreturn void __shardy_fail(const char *subject, const char *text);
void *__shardy_allocate(size_t size);

// gfortran gives a large local array one place for all calls, and old programs expect it to keep its values. Further calls that
// are open at the same time, by recursion or in other threads, get their own.
struct large_local {
  void *memory;
  bool in_use;
};

void *__shardy_fortran_take_local(struct large_local *local, size_t size) {
  if (__atomic_exchange_n(&local->in_use, true, __ATOMIC_ACQUIRE)) return __shardy_allocate(size);
  if (!local->memory) local->memory = __shardy_allocate(size);
  return local->memory;
}

void __shardy_fortran_return_local(struct large_local *local, void *memory) {
  if (memory == local->memory) {
    __atomic_store_n(&local->in_use, false, __ATOMIC_RELEASE);
  } else {
    free(memory);
  }
}

// A closure gives an internal procedure the variables of one call of its host; see trampolines.go.
struct closure {
  void *variables;
  void *owner; // an address in the frame of the call that has created it, or null if it is free
};

size_t __shardy_fortran_bind(struct closure *closures, size_t count, void *owner, void *variables) {
  for (size_t i = 0; i < count; i++) {
    if (closures[i].owner == owner) return i;
  }
  for (size_t i = 0; i < count; i++) {
    if (__sync_bool_compare_and_swap(&closures[i].owner, NULL, owner)) {
      closures[i].variables = variables;
      return i;
    }
  }
  __shardy_fail("too many open calls have passed the same internal procedure as an argument", "move it to a module");
}

void __shardy_fortran_unbind(struct closure *closures, size_t count, void *owner) {
  for (size_t i = 0; i < count; i++) {
    if (closures[i].owner == owner) {
      closures[i].owner = NULL;
      return;
    }
  }
}

// gfortran divides by Smith's method, which rounds differently from that of C and is much faster.
#define DIVISION(name, real, absolute)                                                      \
  real complex name(real a, real b, real c, real d) {                                       \
    if (absolute(c) < absolute(d)) {                                                        \
      real ratio = c / d, divisor = c * ratio + d;                                          \
      return __builtin_complex((a * ratio + b) / divisor, (b * ratio - a) / divisor);       \
    }                                                                                       \
    real ratio = d / c, divisor = d * ratio + c;                                            \
    return __builtin_complex((b * ratio + a) / divisor, (b - a * ratio) / divisor);         \
  }

DIVISION(__shardy_fortran_divsc3, float, __builtin_fabsf)
DIVISION(__shardy_fortran_divdc3, double, __builtin_fabs)
DIVISION(__shardy_fortran_divtc3, long double, __builtin_fabsl)
