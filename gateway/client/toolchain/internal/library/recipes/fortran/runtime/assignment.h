// flang calls its runtime for many assignments of arrays, even of three numbers, and the runtime copies a section element by element
// through memmove. This file has the usual cases, which build.sh makes the runtime try first.
#pragma once
#include "flang/Runtime/descriptor.h"

namespace Fortran::runtime {

using ISO::CFI_cdesc_t, ISO::CFI_index_t;

// CopyRows and CopySection copy the dimensions up to the last. A source of rank 0 fills the destination.
template <int BYTES> void CopyRows(char *to, const char *from, const CFI_cdesc_t &toShape, const CFI_cdesc_t &fromShape, int last);

template <int BYTES>
[[gnu::always_inline]] inline void CopySection(
    char *to, const char *from, const CFI_cdesc_t &toShape, const CFI_cdesc_t &fromShape, int last) {
  if (last > 0) return CopyRows<BYTES>(to, from, toShape, fromShape, last);
  auto toStep{toShape.dim[0].sm}, fromStep{fromShape.rank ? fromShape.dim[0].sm : 0};
#pragma clang loop unroll(disable) vectorize(disable)
  for (auto n{toShape.dim[0].extent}; n > 0; --n, to += toStep, from += fromStep) __builtin_memcpy(to, from, BYTES);
}

template <int BYTES> void CopyRows(char *to, const char *from, const CFI_cdesc_t &toShape, const CFI_cdesc_t &fromShape, int last) {
  auto toStep{toShape.dim[last].sm}, fromStep{fromShape.rank ? fromShape.dim[last].sm : 0};
  for (auto n{toShape.dim[last].extent}; n > 0; --n, to += toStep, from += fromStep) {
    CopySection<BYTES>(to, from, toShape, fromShape, last - 1);
  }
}

// An Extent has the addresses from the first byte of an array to the end of its last element.
struct Extent {
  [[gnu::always_inline]] Extent(const CFI_cdesc_t &array, int rank)
      : begin{reinterpret_cast<CFI_index_t>(array.base_addr)}, end(begin + array.elem_len) {
    for (int d{0}; d < rank; ++d) (array.dim[d].sm < 0 ? begin : end) += (array.dim[d].extent - 1) * array.dim[d].sm;
  }
  CFI_index_t begin, end;
};

// TryCopyRanks is the part of TryCopy that is faster if the ranks are constants.
[[gnu::always_inline]] inline bool TryCopyRanks(const Descriptor &destination, int toRank, const Descriptor &source, int fromRank) {
  const CFI_cdesc_t &to{destination.raw()}, &from{source.raw()};
  for (int d{0}; d < fromRank; ++d) {
    if (from.dim[d].extent != to.dim[d].extent) return false;
  }
  constexpr int longBytes{256};
  Extent written{to, toRank}, read{from, fromRank};
  if (written.begin < read.end && read.begin < written.end) return false;
  if (read.end - read.begin > longBytes && destination.IsContiguous() && source.IsContiguous()) return false;
  auto *target{static_cast<char *>(to.base_addr)};
  auto *origin{static_cast<const char *>(from.base_addr)};
  switch (to.elem_len) {
  case 4: return CopySection<4>(target, origin, to, from, toRank - 1), true;
  case 8: return CopySection<8>(target, origin, to, from, toRank - 1), true;
  case 16: return CopySection<16>(target, origin, to, from, toRank - 1), true;
  }
  return false;
}

// TryCopy assigns an array of numbers to an existing one of the same shape. It reports false for any other assignment, if the arrays
// may overlap, and if one call of memmove is faster.
[[gnu::always_inline]] inline bool TryCopy(const Descriptor &destination, const Descriptor &source) {
  const CFI_cdesc_t &to{destination.raw()}, &from{source.raw()};
  if (to.type != from.type || to.elem_len != from.elem_len || to.f18Addendum || from.f18Addendum || !to.base_addr || !from.base_addr) {
    return false;
  }
  if (to.rank == 1 && from.rank == 1) return TryCopyRanks(destination, 1, source, 1);
  return to.rank > 0 && (from.rank == to.rank || from.rank == 0) && TryCopyRanks(destination, to.rank, source, from.rank);
}

} // namespace Fortran::runtime
