/* WebAssembly has no floating-point exceptions, so feenableexcept fails. It has no other rounding modes either. Their
   names stay undefined, because programs do not check the result of fesetround. */
#ifndef FE_INVALID
#include <sys/cdefs.h>
#define FE_INVALID 1
#define FE_DIVBYZERO 4
#define FE_OVERFLOW 8
#define FE_UNDERFLOW 16
#define FE_INEXACT 32
__BEGIN_DECLS
int feenableexcept(int);
int fedisableexcept(int);
int fegetexcept(void);
int fetestexcept(int) __attribute__((__deprecated__("WebAssembly records no exceptions, so the result is always 0")));
__END_DECLS
#endif
