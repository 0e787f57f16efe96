// This file has the functions of Linux on x86-64 that libgfortran relies on.
#include "flang/Decimal/decimal.h"
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <initializer_list>
#include <sys/stat.h>
#include <unistd.h>

#include "for_cxx.h"

using namespace Fortran::decimal;

// libgfortran reads a number with ROUND= by setting the CPU's mode around strtod. WebAssembly has only one mode.
static thread_local int roundingMode{GFC_FPE_TONEAREST};

int get_fpu_rounding_mode() { return roundingMode; }
void set_fpu_rounding_mode(int mode) { roundingMode = mode; }
int get_fpu_except_flags() { return 0; }
void set_fpu() {}
void show_backtrace(bool) {}

// flang's conversion is fast and knows the rounding modes, but it ignores the digits beyond a limit even if all before them are
// zeros. That limit is 192 digits for real(4).
constexpr std::size_t maxFastLength{160};

template <typename Real, int precision> static Real ParseShort(const char *text, char **end) {
  FortranRounding rounding{RoundNearest};
  if (roundingMode == GFC_FPE_UPWARD) rounding = RoundUp;
  if (roundingMode == GFC_FPE_DOWNWARD) rounding = RoundDown;
  if (roundingMode == GFC_FPE_TOWARDZERO) rounding = RoundToZero;
  const char *next{text};
  auto bits{ConvertToBinary<precision>(next, rounding).binary.raw()};
  *end = const_cast<char *>(next);
  Real value;
  std::memcpy(&value, &bits, sizeof value);
  if (next == text) return 0;
  return value;
}

template <typename Real, int precision> static Real Parse(const char *text, char **end, Real (*parseLong)(const char *, char **)) {
  if (std::strlen(text) <= maxFastLength) return ParseShort<Real, precision>(text, end);
  if (roundingMode != GFC_FPE_TONEAREST) runtime_error("A number with more than %zu characters can only be read with ROUND='nearest'", maxFastLength);
  return parseLong(text, end);
}

extern "C" {

float shardy_strtof(const char *text, char **end) { return Parse<float, FLT_MANT_DIG>(text, end, std::strtof); }
double shardy_strtod(const char *text, char **end) { return Parse<double, DBL_MANT_DIG>(text, end, std::strtod); }
long double shardy_strtold(const char *text, char **end) { return Parse<long double, LDBL_MANT_DIG>(text, end, std::strtold); }

// shardy_is_standard_output reports whether a file is the standard output or error, which a program may have opened by its name.
bool shardy_is_standard_output(const struct stat *file) {
  for (int descriptor : {STDOUT_FILENO, STDERR_FILENO}) {
    struct stat standard;
    if (fstat(descriptor, &standard) == 0 && standard.st_dev == file->st_dev && standard.st_ino == file->st_ino) return true;
  }
  return false;
}

// IOSTAT= gives the number of an error of the system, and programs compare it with that of Linux.
int shardy_linux_errno(int error) {
  static constexpr struct {
    int here, onLinux;
  } errors[]{
      {EPERM, 1}, {ENOENT, 2}, {EIO, 5}, {EBADF, 9}, {ENOMEM, 12}, {EACCES, 13}, {EEXIST, 17}, {ENOTDIR, 20}, {EISDIR, 21}, {EINVAL, 22},
      {EMFILE, 24}, {EFBIG, 27}, {ENOSPC, 28}, {ESPIPE, 29}, {EROFS, 30}, {ENAMETOOLONG, 36},
  };
  for (auto [here, onLinux] : errors) {
    if (error == here) return onLinux;
  }
  return LIBERROR_OS;
}
}
