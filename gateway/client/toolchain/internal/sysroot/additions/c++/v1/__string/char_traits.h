
// GCC's library has strings of any type, such as basic_string<unsigned char>.
#ifndef _SHARDY_CHAR_TRAITS_H
#define _SHARDY_CHAR_TRAITS_H
_LIBCPP_BEGIN_NAMESPACE_STD
template <class _CharT>
struct char_traits : __char_traits_base<_CharT, unsigned long, -1UL> {
  static _LIBCPP_CONSTEXPR_SINCE_CXX14 int compare(const _CharT *__a, const _CharT *__b, size_t __n) {
    for (; __n > 0; --__n, ++__a, ++__b) {
      if (*__a < *__b) return -1;
      if (*__b < *__a) return 1;
    }
    return 0;
  }

  static _LIBCPP_CONSTEXPR_SINCE_CXX14 size_t length(const _CharT *__s) {
    size_t __n = 0;
    while (!(__s[__n] == _CharT())) ++__n;
    return __n;
  }

  static _LIBCPP_CONSTEXPR_SINCE_CXX14 const _CharT *find(const _CharT *__s, size_t __n, const _CharT &__c) {
    for (; __n > 0; --__n, ++__s)
      if (*__s == __c) return __s;
    return 0;
  }
};
_LIBCPP_END_NAMESPACE_STD
#endif
