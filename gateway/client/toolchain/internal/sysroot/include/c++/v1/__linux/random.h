// The standard leaves open how random bits become integers and permutations. These functions give the results that a
// program has with GCC's library on x86-64. extend.sh makes libc++ call them.
#pragma once
#include <__config>
#include <cstdint>
#include <cstdlib>

_LIBCPP_BEGIN_NAMESPACE_STD

// This is Lemire's method for a generator that fills a word.
template <class _Word, class _Product, class _Generator>
_Word __linux_multiply_shift(_Generator& __g, _Word __count) {
  for (;;) {
    _Product __product = _Product(__g()) * __count;
    if (_Word(__product) >= __count || _Word(__product) >= -__count % __count) return __product >> 8 * sizeof(_Word);
  }
}

// __linux_draw returns a number from 0 to __most.
template <class _Generator>
uint64_t __linux_draw(_Generator& __g, uint64_t __most) {
  uint64_t __least = (__g.min)(), __span = (__g.max)() - __least;
  if (__span == __most) return __g() - __least;
  while (__span < __most) {
    uint64_t __sum = std::__linux_draw(__g, __most / (__span + 1)) * (__span + 1);
    if (!__builtin_add_overflow(__sum, __g() - __least, &__sum) && __sum <= __most) return __sum;
  }
  if (__span == UINT64_MAX) return std::__linux_multiply_shift<uint64_t, __uint128_t>(__g, __most + 1);
  if (__span == UINT32_MAX) return std::__linux_multiply_shift<uint32_t, uint64_t>(__g, __most + 1);
  for (;;) {
    uint64_t __bucket = (__g() - __least) / (__span / (__most + 1));
    if (__bucket <= __most) return __bucket;
  }
}

// This is the shuffle of Fisher and Yates. One draw gives two positions if the generator's range allows it.
template <class _Ops, class _Iterator, class _Generator>
void __linux_shuffle(_Iterator __first, uint64_t __count, _Generator& __g) {
  bool __pairs = __count * __count <= uint64_t((__g.max)() - (__g.min)());
  for (long __i = 1; __i < __count; ++__i) {
    uint64_t __second = __pairs && (__count - __i) % 2 == 0 ? __i + 2 : 1;
    uint64_t __both = std::__linux_draw(__g, (__i + 1) * __second - 1);
    _Ops::iter_swap(__first + __i, __first + long(__both / __second));
    if (__second == 1) continue;
    ++__i;
    _Ops::iter_swap(__first + __i, __first + long(__both % __second));
  }
}

inline long __linux_rand_below(long __count) { return std::rand() % __count; }

template <class _Ops, class _Iterator, class _Below>
void __linux_random_shuffle(_Iterator __first, _Iterator __last, _Below& __below) {
  for (long __i = 1; __i < __last - __first; ++__i) _Ops::iter_swap(__first + __i, __first + __below(__i + 1));
}

_LIBCPP_END_NAMESPACE_STD
