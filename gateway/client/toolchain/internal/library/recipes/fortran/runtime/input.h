// This file reads list-directed input and namelists as gfortran does. build.sh makes flang's runtime call it.
#pragma once
#include "io-stmt.h"
#include <algorithm>
#include <cctype>
#include <cstring>
#include <string_view>

namespace Fortran::runtime::io {

// RestOfRecord returns the bytes of the current record that have not been read. It reads nothing.
inline std::string_view RestOfRecord(IoStatementState &io) {
  const char *next{nullptr};
  std::size_t size{io.GetNextInputBytes(next)};
  return {next, size};
}

// TrimWidth returns the width of a text field that is wider than its variable. gfortran does not count the final blanks of a string
// that is read as a unit.
inline std::size_t TrimWidth(IoStatementState &io, std::size_t width, std::size_t length) {
  const ConnectionState &unit{io.GetConnectionState()};
  bool isString{unit.internalIoCharKind == 1 && unit.endfileRecordNumber == 2};
  return isString ? std::clamp(RestOfRecord(io).find_last_not_of(' ') + 1, length, width) : width;
}

inline bool EndsValue(const DataEdit &edit, char32_t ch) {
  if (ch == ',') return !(edit.modes.editingFlags & decimalComma);
  if (ch == '!' || ch == '&' || ch == '$') return edit.IsNamelist();
  return ch == ' ' || ch == '\t' || ch == '\r' || ch == '\n' || ch == ';' || ch == '/';
}

// ReadWord reads a string without quotes, and stores the part that fits. It updates the pointer and the length. The
// separator is left unread, because the next item needs it to recognise a null value or a slash.
template <typename Char> void ReadWord(IoStatementState &io, const DataEdit &edit, Char *&to, std::size_t &length) {
  std::size_t bytes{0};
  for (auto ch{io.GetCurrentChar(bytes)}; ch && !EndsValue(edit, *ch); ch = io.GetCurrentChar(bytes)) {
    io.HandleRelativePosition(bytes);
    if (length == 0) continue;
    *to++ = *ch;
    length--;
  }
}

// UnreadParenthesis returns to the start of a word that flang has begun to read as a complex number.
inline void UnreadParenthesis(IoStatementState &io) {
  io.HandleRelativePosition(-std::max<int>(1, io.GetConnectionState().internalIoCharKind));
  io.get_if<ListDirectedStatementState<Direction::Input>>()->CancelComplex();
}

// StartsNamelistItem skips blanks, and reports whether the name of an item follows instead of a value.
inline bool StartsNamelistItem(IoStatementState &io) {
  std::size_t bytes{0};
  if (!io.GetNextNonBlank(bytes)) return false;
  auto rest{RestOfRecord(io)};
  auto afterName{std::find_if(rest.begin(), rest.end(), [](unsigned char ch) { return !std::isalnum(ch) && ch != '_'; })};
  auto next{std::find_if(afterName, rest.end(), [](char ch) { return ch != ' ' && ch != '\t'; })};
  return std::isalpha(static_cast<unsigned char>(rest[0])) && next != rest.end() && std::strchr("=(%", *next);
}

// RefusesField signals an error if the next field of list-directed input is no number. It reads nothing. flang takes a
// lone sign or point for 0, and ignores letters after a real number. Programs rely on gfortran's error for those, to tell numbers
// from words and from missing values.
inline bool RefusesField(IoStatementState &io, const DataEdit &edit) {
  if (!edit.IsListDirected() || io.GetConnectionState().internalIoCharKind > 1) return false;
  const char *next{nullptr};
  std::size_t size{io.GetNextInputBytes(next)};
  const char *end{next + size};
  char point{edit.modes.editingFlags & decimalComma ? ',' : '.'};
  auto isIn{[&](const char *set) { return next < end && std::strchr(set, *next); }};
  bool isImaginary{edit.descriptor == DataEdit::ListDirectedImaginaryPart};
  auto fieldEnds{[&] { return next == end || EndsValue(edit, *next) || (isImaginary && *next == ')'); }};
  while (isIn(" \t")) next++;
  if (fieldEnds()) return false;
  if (isIn("+-")) next++;
  if (isIn("iInN")) return false; // flang checks the names of infinity and NaN.
  bool hasDigit{false};
  for (; isIn("0123456789") || (next < end && *next == point); next++) hasDigit |= *next != point;
  while (isIn("eEdDqQ+-0123456789")) next++;
  if (hasDigit && fieldEnds() && !std::strchr("eEdDqQ+-", next[-1])) return false;
  io.GetIoErrorHandler().SignalError(IostatBadRealInput, "Bad number in list-directed input");
  return true;
}

} // namespace Fortran::runtime::io
