// glibc's mathematical functions set errno, and musl's do not. In a file that uses errno, `shardy cc` therefore passes
// their results and arguments to these functions.
#include "internal.h"
#include <math.h>

void __shardy_report_double(double result, double x, double y, bool may_underflow) {
  if (isnormal(result) || isnan(x) || isnan(y)) return;
  if (isnan(result))
    errno = EDOM;
  else if (isfinite(x) && isfinite(y) && (isinf(result) || (may_underflow && result == 0 && x != 0)))
    errno = ERANGE;
}

void __shardy_report_float(float result, float x, float y, bool may_underflow) {
  __shardy_report_double(result, x, y, may_underflow);
}
