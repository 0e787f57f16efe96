/* Programs rely on glibc's including this header. */
#include <sys/cdefs.h>
