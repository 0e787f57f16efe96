// flang's list-directed input takes a lone sign or point for 0, and ignores letters after a real number. Programs rely on
// gfortran's error for those, to tell numbers from words and from missing values.
#include <cstring>

namespace Fortran::runtime::io {

// RefusesField signals an error if the next field of list-directed input is no number. It reads nothing.
static bool RefusesField(IoStatementState &io, const DataEdit &edit) {
  if (!edit.IsListDirected() || io.mutableModes().inNamelist || io.GetConnectionState().internalIoCharKind > 1) return false;
  const char *next{nullptr};
  std::size_t size{io.GetNextInputBytes(next)};
  const char *end{next + size};
  char point{edit.modes.editingFlags & decimalComma ? ',' : '.'};
  auto isIn{[&](const char *set) { return next < end && std::strchr(set, *next); }};
  auto fieldEnds{[&] { return next == end || (*next != point && isIn(" \t\r\n,;/)")); }};
  while (isIn(" \t")) next++;
  if (fieldEnds()) return false;
  if (isIn("+-")) next++;
  if (isIn("iInN")) return false; // flang checks the names of infinity and NaN.
  bool hasDigit{false};
  for (; isIn("0123456789") || (next < end && *next == point); next++) hasDigit |= *next != point;
  while (isIn("eEdDqQ+-0123456789")) next++;
  if (hasDigit && fieldEnds()) return false;
  io.GetIoErrorHandler().SignalError(IostatBadRealInput, "Bad number in list-directed input");
  return true;
}

} // namespace Fortran::runtime::io
