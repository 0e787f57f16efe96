// This file makes NumPy's extension modules built-in. It is empty in a runtime without NumPy.
#include "driver.h"

#ifdef WITH_NUMPY

#include <stdlib.h>

// The list is that of compile-numpy.sh.
#define MODULES(X)                \
  X(_core, _multiarray_umath)     \
  X(linalg, _umath_linalg)        \
  X(fft, _pocketfft_umath)        \
  X(random, _bounded_integers)    \
  X(random, _common)              \
  X(random, _generator)           \
  X(random, _mt19937)             \
  X(random, _pcg64)               \
  X(random, _philox)              \
  X(random, _sfc64)               \
  X(random, bit_generator)        \
  X(random, mtrand)

#define DECLARE(package, name) PyMODINIT_FUNC PyInit_##name(void);
#define REGISTER(package, name) PyImport_AppendInittab("numpy." #package "." #name, PyInit_##name);

MODULES(DECLARE)

void register_numpy(void) { MODULES(REGISTER) }

// The C++ library for WASI has no exceptions. NumPy throws them only in its Fourier transforms, when an allocation fails.
static _Noreturn void fail_on_exception(void) {
  fputs("MemoryError: NumPy could not allocate memory for a Fourier transform; raise the limit with --memory\n", stderr);
  _Exit(1);
}

void *__cxa_allocate_exception(size_t size) { fail_on_exception(); }
void __cxa_throw(void *exception, void *type, void (*destructor)(void *)) { fail_on_exception(); }

#else

void register_numpy(void) {}

#endif
