// gfortran's flush takes a unit, or flushes all of them. As there, a unit that is not open is no error.
#include "unit.h"

using namespace Fortran::runtime::io;

extern "C" __attribute__((weak)) void flush_(const int *unit) {
  if (!unit) {
    IoErrorHandler handler{"flush"};
    ExternalFileUnit::FlushAll(handler);
  } else if (ExternalFileUnit::LookUp(*unit)) {
    IONAME(EndIoStatement)(IONAME(BeginFlush)(*unit));
  }
}
