// This file replaces flang's findloc, which has code for each of 845 combinations of types. That would take minutes to compile,
// and add megabytes to a program.
#include "flang/Runtime/character.h"
#include "flang/Runtime/reduction.h"
#include "tools.h"

namespace Fortran::runtime {
namespace {

using Number = std::complex<long double>;

long double RealAt(const char *at, int kind) {
  return kind == 4 ? *reinterpret_cast<const float *>(at) : kind == 8 ? *reinterpret_cast<const double *>(at)
                                                                      : *reinterpret_cast<const long double *>(at);
}

// An Operand is the array or the value that is looked for.
struct Operand {
  explicit Operand(const Descriptor &d) : bytes{d.ElementBytes()} { std::tie(category, kind) = *d.type().GetCategoryAndKind(); }

  // An integer that is compared with a real is first rounded to that real's kind.
  Number NumberAt(const char *at, const Operand &other) const {
    if (category != TypeCategory::Integer) return {RealAt(at, kind), category == TypeCategory::Complex ? RealAt(at + kind, kind) : 0};
    __int128 n{kind == 16 ? *reinterpret_cast<const __int128 *>(at) : GetInt64(at, kind, terminator)};
    if (other.category == TypeCategory::Integer || other.kind == 16) return static_cast<long double>(n);
    return other.kind == 4 ? static_cast<float>(n) : static_cast<double>(n);
  }

  template <typename Char> bool HasText(const char *at, const Operand &other, const char *text) const {
    return CharacterScalarCompare(
               reinterpret_cast<const Char *>(at), reinterpret_cast<const Char *>(text), bytes / kind, other.bytes / kind) == 0;
  }

  bool IsTrue(const char *at) const { return std::any_of(at, at + bytes, [](char c) { return c != 0; }); }

  bool Equals(const char *at, const Operand &other, const char *value) const {
    bool isSameType{category == other.category && kind == other.kind};
    if (category == TypeCategory::Logical) return IsTrue(at) == other.IsTrue(value);
    if (category == TypeCategory::Character) {
      return kind == 1 ? HasText<char>(at, other, value) : kind == 2 ? HasText<char16_t>(at, other, value)
                                                                     : HasText<char32_t>(at, other, value);
    }
    if (isSameType && category == TypeCategory::Integer) return std::memcmp(at, value, bytes) == 0;
    return NumberAt(at, other) == other.NumberAt(value, *this);
  }

  TypeCategory category;
  int kind;
  std::size_t bytes;
  mutable Terminator terminator;
};

struct Search {
  // Run looks at a number of elements from the first, with a stride, and returns the position of the match or -1. All of these
  // count elements in the order of the array.
  SubscriptValue Run(SubscriptValue first, SubscriptValue stride, SubscriptValue count) const {
    Operand element{array}, wanted{value};
    for (SubscriptValue step{0}; step < count; ++step) {
      SubscriptValue position{back ? count - 1 - step : step}, n{first + position * stride};
      if (mask && !Operand{*mask}.IsTrue(mask->ZeroBasedIndexedElement<char>(mask->rank() ? n : 0))) continue;
      if (element.Equals(array.ZeroBasedIndexedElement<char>(n), wanted, value.OffsetElement())) return position;
    }
    return -1;
  }

  const Descriptor &array, &value, *mask;
  bool back;
};

void Allocate(Descriptor &result, int kind, int rank, const SubscriptValue extents[], const Terminator &terminator) {
  result.Establish(TypeCategory::Integer, kind, nullptr, rank, extents, CFI_attribute_allocatable);
  for (int d{0}; d < rank; ++d) result.GetDimension(d).SetBounds(1, extents[d]);
  if (result.Allocate()) terminator.Crash("findloc cannot allocate its result");
}

void Store(Descriptor &result, std::size_t n, __int128 position) {
  std::memcpy(result.ZeroBasedIndexedElement<char>(n), &position, result.ElementBytes());
}

} // namespace

extern "C" {

void RTNAME(Findloc)(Descriptor &result, const Descriptor &array, const Descriptor &value, int kind, const char *source, int line,
    const Descriptor *mask, bool back) {
  SubscriptValue rank{array.rank()};
  Allocate(result, kind, 1, &rank, Terminator{source, line});
  SubscriptValue found{Search{array, value, mask, back}.Run(0, 1, array.Elements())};
  for (int d{0}; d < rank; ++d) {
    SubscriptValue extent{array.GetDimension(d).Extent()};
    Store(result, d, found < 0 ? 0 : found % extent + 1);
    if (found > 0) found /= extent;
  }
}

void RTNAME(FindlocDim)(Descriptor &result, const Descriptor &array, const Descriptor &value, int kind, int dim, const char *source,
    int line, const Descriptor *mask, bool back) {
  Terminator terminator{source, line};
  if (dim < 1 || dim > array.rank()) terminator.Crash("findloc has dim=%d for an array of rank %d", dim, array.rank());
  SubscriptValue extents[maxRank], stride{1}, count{array.GetDimension(dim - 1).Extent()};
  for (int d{0}; d < array.rank() - 1; ++d) {
    extents[d] = array.GetDimension(d < dim - 1 ? d : d + 1).Extent();
    if (d < dim - 1) stride *= extents[d];
  }
  Allocate(result, kind, array.rank() - 1, extents, terminator);
  for (SubscriptValue n{0}; n < result.Elements(); ++n) {
    Store(result, n, Search{array, value, mask, back}.Run(n % stride + n / stride * stride * count, stride, count) + 1);
  }
}

} // extern "C"
} // namespace Fortran::runtime
