/* Programs rely on glibc's including this header, for types such as uint. */
#if defined(_GNU_SOURCE) || defined(_BSD_SOURCE)
#include <sys/types.h>
#endif
