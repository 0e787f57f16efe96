// The headers in tr1 include this one, which has the parts of TR1 that C++11 adopted unchanged. Its random numbers and regular
// expressions differed, so they are absent.
#pragma once
#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <tuple>
#include <type_traits>
#include <unordered_map>
#include <unordered_set>

namespace std {
namespace tr1 {
// Programs specialise this template, so it cannot be an alias.
template <class _Tp>
struct hash : std::hash<_Tp> {};

template <class _Key, class _Tp, class _Hash = hash<_Key>, class _Equal = equal_to<_Key>,
          class _Alloc = allocator<pair<const _Key, _Tp> > >
using unordered_map = std::unordered_map<_Key, _Tp, _Hash, _Equal, _Alloc>;
template <class _Key, class _Tp, class _Hash = hash<_Key>, class _Equal = equal_to<_Key>,
          class _Alloc = allocator<pair<const _Key, _Tp> > >
using unordered_multimap = std::unordered_multimap<_Key, _Tp, _Hash, _Equal, _Alloc>;
template <class _Key, class _Hash = hash<_Key>, class _Equal = equal_to<_Key>,
          class _Alloc = allocator<_Key> >
using unordered_set = std::unordered_set<_Key, _Hash, _Equal, _Alloc>;
template <class _Key, class _Hash = hash<_Key>, class _Equal = equal_to<_Key>,
          class _Alloc = allocator<_Key> >
using unordered_multiset = std::unordered_multiset<_Key, _Hash, _Equal, _Alloc>;

using std::shared_ptr, std::weak_ptr, std::enable_shared_from_this, std::static_pointer_cast, std::dynamic_pointer_cast, std::const_pointer_cast;
#if __cplusplus >= 201103L
namespace placeholders = std::placeholders;
using std::function, std::bind, std::mem_fn, std::ref, std::cref, std::reference_wrapper;
using std::array, std::tuple, std::tuple_size, std::tuple_element, std::make_tuple, std::tie, std::get, std::ignore;
#endif
using std::integral_constant, std::true_type, std::false_type, std::is_same, std::is_base_of, std::is_convertible, std::is_const, std::is_pointer;
using std::is_integral, std::is_floating_point, std::is_arithmetic, std::is_signed, std::is_unsigned, std::is_enum, std::is_class;
using std::remove_const, std::remove_cv, std::remove_reference, std::remove_pointer, std::add_const, std::add_pointer;
using std::int8_t, std::int16_t, std::int32_t, std::int64_t, std::uint8_t, std::uint16_t, std::uint32_t, std::uint64_t;
} // namespace tr1
} // namespace std
