// The time zone is always UTC.
#include "internal.h"

WEAK char *tzname[2] = {"UTC", "UTC"};
WEAK long timezone;
WEAK int daylight;
WEAK void tzset(void) {}
