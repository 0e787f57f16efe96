// <complex> includes this file within its namespace. Its own functions use polar coordinates throughout, so that the
// square of i has an imaginary part, and the first term of a power series is NaN at zero.

template <class _Tp>
complex<_Tp> __linux_sqrt(const complex<_Tp>& __z) {
  if (__z == _Tp())
    return complex<_Tp>(0, __z.imag());
  _Tp __larger  = std::sqrt(std::abs(__z) / 2 + std::fabs(__z.real()) / 2);
  _Tp __smaller = __z.real() == 0 ? __larger : std::fabs(__z.imag()) / __larger / 2;
  if (__z.real() > 0)
    return complex<_Tp>(__larger, std::copysign(__smaller, __z.imag()));
  return complex<_Tp>(__smaller, std::copysign(__larger, __z.imag()));
}

template <class _Tp, class _Up>
complex<_Tp> __linux_pow(const complex<_Tp>& __z, _Up __exponent) {
  _Tp __y = __exponent;
  if (__z.imag() == 0 && __z.real() > 0)
    return std::pow(__z.real(), __y);
  complex<_Tp> __logarithm = std::log(__z);
  return std::polar(std::exp(__y * __logarithm.real()), __y * __logarithm.imag());
}

template <class _Tp>
complex<_Tp> pow(const complex<_Tp>& __z, int __exponent) {
  unsigned __bits = __exponent < 0 ? 0u - __exponent : __exponent;
  complex<_Tp> __square = __z, __product = __bits & 1 ? __z : complex<_Tp>(1);
  for (__bits /= 2; __bits; __bits /= 2) {
    __square *= __square;
    if (__bits & 1)
      __product *= __square;
  }
  return __exponent < 0 ? complex<_Tp>(1) / __product : __product;
}
