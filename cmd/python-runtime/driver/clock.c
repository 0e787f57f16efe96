// A job's clock does not follow real time. This file counts the readings of the date, including those by C code such
// as SQLite, so that a client can warn of them. The linker redirects the C library's functions to these.
#include "driver.h"

#include <sys/time.h>
#include <time.h>
#include <wasi/api.h>

static unsigned long long readings;

time_t __real_time(time_t *result);
int __real_gettimeofday(struct timeval *result, void *zone);
int __real_clock_gettime(clockid_t clock, struct timespec *result);

time_t __wrap_time(time_t *result) {
  readings++;
  return __real_time(result);
}

int __wrap_gettimeofday(struct timeval *result, void *zone) {
  readings++;
  return __real_gettimeofday(result, zone);
}

// Locks read the monotonic clock for their own purposes.
int __wrap_clock_gettime(clockid_t clock, struct timespec *result) {
  if (clock == CLOCK_REALTIME) readings++;
  return __real_clock_gettime(clock, result);
}

PyObject *date_readings(PyObject *module, PyObject *unused) { return PyLong_FromUnsignedLongLong(readings); }

// See UNBATCH in actors/workload/wasm/link/host/clock.c. Every host answers that there is no such clock.
PyObject *unbatch(PyObject *module, PyObject *unused) {
  enum { UNBATCH = 0x53484459 };
  __wasi_timestamp_t resolution;
  (void)__wasi_clock_res_get(UNBATCH, &resolution);
  Py_RETURN_NONE;
}

// With a fixed seed for hashes, Python gives Expat the salt 0, and Expat then derives one from the date.
int __real_PyExpat_XML_SetHashSalt(void *parser, unsigned long salt);

int __wrap_PyExpat_XML_SetHashSalt(void *parser, unsigned long salt) {
  return __real_PyExpat_XML_SetHashSalt(parser, salt | 1);
}
