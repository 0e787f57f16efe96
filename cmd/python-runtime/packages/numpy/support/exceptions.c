// The C++ library for WASI has no exceptions. NumPy throws them only in its Fourier transforms, when an allocation
// fails.
#include <stdio.h>
#include <stdlib.h>

static _Noreturn void fail_on_exception(void) {
  fputs("MemoryError: NumPy could not allocate memory for a Fourier transform; raise the limit with --memory\n",
        stderr);
  _Exit(1);
}

void *__cxa_allocate_exception(size_t size) { fail_on_exception(); }
void __cxa_throw(void *exception, void *type, void (*destructor)(void *)) { fail_on_exception(); }
