// This is Musser's introsort, with the parameters that leave equal elements in the order that they have with GCC's
// library. extend.sh makes libc++ call it.
#pragma once
#include <__algorithm/iterator_operations.h>
#include <__algorithm/partial_sort.h>

_LIBCPP_BEGIN_NAMESPACE_STD

template <class _Policy, class _Compare, class _Iterator>
_LIBCPP_HIDE_FROM_ABI void __insertion_sort(_Iterator, _Iterator, _Compare);

template <class _Iterator, class _Compare>
_Iterator __linux_median(_Iterator __a, _Iterator __b, _Iterator __c, _Compare& __less) {
  if (__less(*__a, *__b)) return __less(*__b, *__c) ? __b : __less(*__a, *__c) ? __c : __a;
  return __less(*__a, *__c) ? __a : __less(*__b, *__c) ? __c : __b;
}

template <class _Policy, class _Iterator, class _Compare>
void __linux_sort(_Iterator __first, _Iterator __last, _Compare& __less, int __levels) {
  const int __short_range = 16;
  if (__last - __first <= __short_range) return std::__insertion_sort<_Policy, _Compare&>(__first, __last, __less);
  if (!__levels) return (void)std::__partial_sort<_Policy>(__first, __last, __last, __less);
  _Iterator __up = __first, __down = __last, __middle = __first + (__last - __first) / 2;
  _IterOps<_Policy>::iter_swap(__first, std::__linux_median<_Iterator>(__first + 1, __middle, __last - 1, __less));
  for (;;) {
    do ++__up; while (__less(*__up, *__first));
    do --__down; while (__less(*__first, *__down));
    if (!(__up < __down)) break;
    _IterOps<_Policy>::iter_swap(__up, __down);
  }
  std::__linux_sort<_Policy>(__up, __last, __less, __levels - 1);
  std::__linux_sort<_Policy>(__first, __up, __less, __levels - 1);
}

template <class _Policy, class _Iterator, class _Compare>
void __linux_sort(_Iterator __first, _Iterator __last, _Compare& __less) {
  int __log2 = 31 - __builtin_clz((__last - __first) | 1);
  std::__linux_sort<_Policy>(__first, __last, __less, 2 * __log2);
}

_LIBCPP_END_NAMESPACE_STD
