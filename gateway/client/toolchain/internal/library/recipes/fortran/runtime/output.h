// This file formats numbers as gfortran does, where the standard leaves the form open: in list-directed output, with G0, and
// for infinities. build.sh makes flang's runtime call it.
#pragma once
#include "edit-output.h"
#include "emit-encoded.h"
#include <cstdio>

namespace Fortran::runtime::io {

// In list-directed output, the width includes the separator.
inline int IntegerWidth(const DataEdit &edit, int kind) {
  if (!edit.IsListDirected()) return edit.width.value_or(0);
  return kind == 1 ? 5 : kind == 2 ? 7 : kind == 4 ? 12 : kind == 8 ? 21 : 41;
}

template <int PRECISION> class RealText {
public:
  using Real = decimal::BinaryFloatingPointNumber<PRECISION>;
  static constexpr int maxDigits{60};
  static constexpr int listDigits{PRECISION <= 24 ? 9 : PRECISION == 53 ? 17 : 36};
  static constexpr int listExponentDigits{PRECISION <= 24 ? 2 : PRECISION == 53 ? 3 : 4};
  static constexpr int listWidth{sizeof "-0.E+" - 1 + listDigits + listExponentDigits};

  RealText(Real x, const MutableModes &modes) : x_{x}, modes_{modes} {}

  // A width of 0 asks for the shortest form.
  void SetNonFinite(int width) {
    const char *sign{x_.IsNaN() ? "" : Sign()};
    if (*sign == '+' && width == 3) sign = "";
    Append(sign);
    Append(x_.IsNaN() ? "NaN" : width >= length + 8 ? "Infinity" : "Inf");
  }

  // SetFixed writes the significant digits without an exponent. It reports false if G editing would use one.
  bool SetFixed(int digits) {
    int exponent{Convert(digits)};
    if (exponent < 0 || exponent > digits) return false;
    AppendDigits(digits, exponent);
    return true;
  }

  void SetScientific(int digits, int beforePoint, int exponentDigits) {
    int exponent{Convert(digits) - beforePoint};
    AppendDigits(digits, beforePoint);
    length += std::snprintf(text + length, sizeof text - length, "E%+0*d", exponentDigits + 1, exponent);
  }

  char text[maxDigits + 16];
  int length{0};

private:
  const char *Sign() const { return x_.IsNegative() ? "-" : modes_.editingFlags & signPlus ? "+" : ""; }

  void Append(const char *part) {
    while (*part) text[length++] = *part++;
  }

  // Convert fills digits_, and returns the exponent for a point before the first digit.
  int Convert(int digits) {
    char buffer[Real::maxDecimalConversionDigits + EXTRA_DECIMAL_CONVERSION_SPACE + maxDigits];
    auto converted{decimal::ConvertToDecimal<PRECISION>(buffer, sizeof buffer, {}, digits, modes_.round, x_)};
    int skipped{*converted.str == '-'};
    std::memset(digits_, '0', digits);
    std::memcpy(digits_, converted.str + skipped, std::min<int>(converted.length - skipped, digits));
    return x_.IsZero() ? 1 : converted.decimalExponent;
  }

  void AppendDigits(int digits, int beforePoint) {
    Append(Sign());
    if (beforePoint == 0) Append("0");
    for (int i{0}; i <= digits; ++i) {
      if (i == beforePoint) Append(modes_.editingFlags & decimalComma ? "," : ".");
      if (i < digits) text[length++] = digits_[i];
    }
  }

  Real x_;
  const MutableModes &modes_;
  char digits_[maxDigits];
};

template <int PRECISION> bool IsFinite(decimal::BinaryFloatingPointNumber<PRECISION> x) { return !x.IsNaN() && !x.IsInfinite(); }

template <int PRECISION> bool DiffersInGfortran(const DataEdit &edit, decimal::BinaryFloatingPointNumber<PRECISION> x) {
  if (edit.IsListDirected()) return true;
  if (!IsFinite(x)) return std::strchr("DEFG", edit.descriptor);
  int digits{edit.digits.value_or(1)};
  return edit.descriptor == 'G' && edit.width == 0 && !edit.expoDigits && edit.modes.scale == 0 && digits > 0 &&
      digits <= RealText<PRECISION>::maxDigits;
}

// BeginListItem writes the separator, in a new record if the item would not fit.
inline bool BeginListItem(IoStatementState &io, int width) {
  if (auto *list{io.get_if<ListDirectedStatementState<Direction::Output>>()}) list->set_lastWasUndelimitedCharacter(false);
  return (!io.GetConnectionState().NeedAdvance(1 + width) || io.AdvanceRecord()) && EmitAscii(io, " ", 1);
}

template <int PRECISION> bool EmitAsGfortran(IoStatementState &io, const DataEdit &edit, decimal::BinaryFloatingPointNumber<PRECISION> x) {
  RealText<PRECISION> t{x, edit.modes};
  bool isList{edit.IsListDirected()};
  int width{isList ? t.listWidth : edit.width.value_or(0)};
  int digits{isList ? t.listDigits : edit.digits.value_or(t.listDigits)};
  int blanks{0}; // in place of the exponent
  if (!IsFinite(x)) {
    t.SetNonFinite(width);
  } else if (t.SetFixed(digits)) {
    blanks = isList ? t.listExponentDigits + 2 : 0;
  } else if (isList) {
    t.SetScientific(digits, 1, t.listExponentDigits);
  } else {
    t.SetScientific(digits, 0, 1);
  }
  if (width > 0 && t.length > width) return EmitRepeated(io, '*', width);
  return (!isList || BeginListItem(io, width)) && EmitRepeated(io, ' ', std::max(0, width - t.length - blanks)) &&
      EmitAscii(io, t.text, t.length) && EmitRepeated(io, ' ', blanks);
}

// EmitComplex writes an item of list-directed output.
template <int KIND, typename Part> bool EmitComplex(IoStatementState &io, Part re, Part im) {
  using Text = RealText<common::PrecisionOfRealKind(KIND)>;
  const MutableModes &modes{io.mutableModes()};
  auto format{[&](Part part) {
    typename Text::Real x{part};
    Text t{x, modes};
    if (!IsFinite(x)) {
      t.SetNonFinite(0);
    } else if (!t.SetFixed(t.listDigits)) {
      t.SetScientific(t.listDigits + 1, 1, t.listExponentDigits);
    }
    return t;
  }};
  auto first{format(re)}, second{format(im)};
  int punctuation{sizeof "(,)" - 1}, width{2 * first.listWidth + punctuation};
  return BeginListItem(io, width) && EmitRepeated(io, ' ', width - punctuation - first.length - second.length) &&
      EmitAscii(io, "(", 1) && EmitAscii(io, first.text, first.length) &&
      EmitAscii(io, modes.editingFlags & decimalComma ? ";" : ",", 1) && EmitAscii(io, second.text, second.length) &&
      EmitAscii(io, ")", 1);
}

} // namespace Fortran::runtime::io
