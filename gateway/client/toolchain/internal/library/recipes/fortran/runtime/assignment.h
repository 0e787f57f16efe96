// flang calls its runtime for many assignments of arrays, even of three numbers, and the runtime copies a section element by element
// through memmove. This file has the usual cases, which build.sh makes the runtime try first.
#pragma once
#include "flang/Runtime/descriptor.h"

namespace Fortran::runtime {

using ISO::CFI_cdesc_t, ISO::CFI_index_t;

// CopySection copies the dimensions up to the last. A source of rank 0 fills the destination.
template <int BYTES> void CopySection(char *to, const char *from, const CFI_cdesc_t &toShape, const CFI_cdesc_t &fromShape, int last) {
  auto toStep{toShape.dim[last].sm}, fromStep{fromShape.rank ? fromShape.dim[last].sm : 0};
  for (auto n{toShape.dim[last].extent}; n > 0; --n, to += toStep, from += fromStep) {
    if (last == 0) {
      __builtin_memcpy(to, from, BYTES);
    } else {
      CopySection<BYTES>(to, from, toShape, fromShape, last - 1);
    }
  }
}

// An Extent has the addresses from the first byte of an array to the end of its last element.
struct Extent {
  explicit Extent(const CFI_cdesc_t &array) : begin{reinterpret_cast<CFI_index_t>(array.base_addr)}, end(begin + array.elem_len) {
    for (int d{0}; d < array.rank; ++d) (array.dim[d].sm < 0 ? begin : end) += (array.dim[d].extent - 1) * array.dim[d].sm;
  }
  CFI_index_t begin, end;
};

// TryCopy assigns an array of numbers to an existing one of the same shape. It reports false for any other assignment, if the arrays
// may overlap, and if one call of memmove is faster.
inline bool TryCopy(const Descriptor &destination, const Descriptor &source) {
  const CFI_cdesc_t &to{destination.raw()}, &from{source.raw()};
  if (to.rank == 0 || (from.rank != to.rank && from.rank != 0) || to.type != from.type || to.elem_len != from.elem_len ||
      to.f18Addendum || from.f18Addendum || !to.base_addr || !from.base_addr) {
    return false;
  }
  for (int d{0}; d < from.rank; ++d) {
    if (from.dim[d].extent != to.dim[d].extent) return false;
  }
  constexpr int longBytes{256};
  Extent written{to}, read{from};
  if (written.begin < read.end && read.begin < written.end) return false;
  if (read.end - read.begin > longBytes && destination.IsContiguous() && source.IsContiguous()) return false;
  auto *target{static_cast<char *>(to.base_addr)};
  auto *origin{static_cast<const char *>(from.base_addr)};
  switch (to.elem_len) {
  case 4: return CopySection<4>(target, origin, to, from, to.rank - 1), true;
  case 8: return CopySection<8>(target, origin, to, from, to.rank - 1), true;
  case 16: return CopySection<16>(target, origin, to, from, to.rank - 1), true;
  }
  return false;
}

} // namespace Fortran::runtime
