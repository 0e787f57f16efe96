// As in glibc, the macro errno calls a function, so that the old declaration "extern int errno" is valid.
#include <errno.h>
#undef errno

extern _Thread_local int errno;

int *__errno_location(void) { return &errno; }
