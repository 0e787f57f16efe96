// This file replaces flang's random_number, whose generator has 31 bits and the same seed in every run. Like gfortran, it uses
// xoshiro256**, gives the same numbers for the same seed, and otherwise takes its seed from the system.
#include "flang/Runtime/random.h"
#include "flang/Runtime/descriptor.h"
#include "terminator.h"
#include <array>
#include <unistd.h>

namespace Fortran::runtime {
namespace {

using State = std::array<std::uint64_t, 4>;

// gfortran mixes these into a seed, so that one of small numbers is good too.
constexpr State seedMask{0xbd0c5b6e50c2df49, 0xd46061cd46e1df38, 0xbb4f4d4ed6103544, 0x114a583d0756ad39};

// All threads share the state. They take turns only at calls and loops, so Step is atomic.
State state;
bool isSeeded;

void Seed(const State &seed) {
  for (int i{0}; i < 4; ++i) state[i] = seed[i] ^ seedMask[i];
  isSeeded = true;
}

void SeedFromSystem() {
  State seed;
  if (getentropy(seed.data(), sizeof seed)) Terminator{}.Crash("random_number cannot get a seed");
  Seed(seed);
}

std::uint64_t Step() {
  auto [a, b, c, d]{state};
  state = {a ^ d ^ b, a ^ b ^ c, a ^ c ^ (b << 17), __builtin_rotateleft64(b ^ d, 45)};
  return __builtin_rotateleft64(b * 5, 7) * 9;
}

template <typename Real> Real Draw();
template <> float Draw() { return (Step() >> 40) * 0x1p-24f; }
template <> double Draw() { return (Step() >> 11) * 0x1p-53; }
template <> long double Draw() {
  long double high{Step() * 0x1p-64L};
  return high + (Step() >> 15) * 0x1p-113L;
}

template <typename Real> void Fill(const Descriptor &harvest) {
  if (!isSeeded) SeedFromSystem();
  if (harvest.rank() == 0) {
    *harvest.OffsetElement<Real>() = Draw<Real>();
    return;
  }
  SubscriptValue at[maxRank];
  harvest.GetLowerBounds(at);
  for (std::size_t n{harvest.Elements()}; n > 0; --n, harvest.IncrementSubscripts(at)) *harvest.Element<Real>(at) = Draw<Real>();
}

bool IsPresent(const Descriptor *argument) { return argument && argument->raw().base_addr; }

// SeedPart returns the element of an array that has the bytes of a seed from an offset. gfortran orders the elements of default
// integers backwards.
char *SeedPart(const Descriptor &array, std::size_t offset, const char *source, int line) {
  std::size_t size{sizeof(State) / array.ElementBytes()}, index{offset / array.ElementBytes()};
  if (array.Elements() < size) Terminator{source, line}.Crash("the array of random_seed must have %zd elements", size);
  return array.ZeroBasedIndexedElement<char>(array.ElementBytes() == 4 ? size - 1 - index : index);
}

} // namespace

extern "C" {

void RTNAME(RandomNumber)(const Descriptor &harvest, const char *source, int line) {
  switch (harvest.raw().type) {
  case CFI_type_float: return Fill<float>(harvest);
  case CFI_type_double: return Fill<double>(harvest);
  case CFI_type_float128: return Fill<long double>(harvest);
  }
  Terminator{source, line}.Crash("random_number needs a real of kind 4, 8 or 16");
}

void RTNAME(RandomNumber16)(const Descriptor &harvest, const char *, int) { Fill<long double>(harvest); }

void RTNAME(RandomInit)(bool repeatable, bool) { repeatable ? Seed({}) : SeedFromSystem(); }

void RTNAME(RandomSeedDefaultPut)() { SeedFromSystem(); }

void RTNAME(RandomSeedSize)(const Descriptor *size, const char *, int) {
  if (!IsPresent(size)) return SeedFromSystem();
  __int128 count{sizeof(State) / size->ElementBytes()};
  std::memcpy(size->OffsetElement(), &count, size->ElementBytes());
}

void RTNAME(RandomSeedPut)(const Descriptor *put, const char *source, int line) {
  if (!IsPresent(put)) return SeedFromSystem();
  State seed;
  for (std::size_t at{0}; at < sizeof seed; at += put->ElementBytes()) {
    std::memcpy(reinterpret_cast<char *>(&seed) + at, SeedPart(*put, at, source, line), put->ElementBytes());
  }
  Seed(seed);
}

void RTNAME(RandomSeedGet)(const Descriptor *get, const char *source, int line) {
  if (!IsPresent(get) || !isSeeded) SeedFromSystem();
  if (!IsPresent(get)) return;
  State seed;
  for (int i{0}; i < 4; ++i) seed[i] = state[i] ^ seedMask[i];
  for (std::size_t at{0}; at < sizeof seed; at += get->ElementBytes()) {
    std::memcpy(SeedPart(*get, at, source, line), reinterpret_cast<char *>(&seed) + at, get->ElementBytes());
  }
}

void RTNAME(RandomSeed)(const Descriptor *size, const Descriptor *put, const Descriptor *get, const char *source, int line) {
  if (IsPresent(size) + IsPresent(put) + IsPresent(get) > 1) Terminator{source, line}.Crash("random_seed takes at most one argument");
  if (IsPresent(size)) return RTNAME(RandomSeedSize)(size, source, line);
  if (IsPresent(put)) return RTNAME(RandomSeedPut)(put, source, line);
  RTNAME(RandomSeedGet)(get, source, line);
}

} // extern "C"
} // namespace Fortran::runtime
