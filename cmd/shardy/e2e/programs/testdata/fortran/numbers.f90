! Complex numbers, rounding and real(16) give gfortran's results, up to their last bits.
program numbers
  implicit none
  integer, parameter :: wide = selected_real_kind(30)
  complex(4), volatile :: c = (1.5, -0.5)
  complex(8), volatile :: z = (0.25d0, 2d0)
  complex(wide), volatile :: w = (0.75, 1.25)
  real(wide), volatile :: q = 0.7_wide
  real(8), volatile :: x(5) = [0.49999999999999994d0, 0.5d0, -2.5d0, 1d9, -0.3d0]
  integer, volatile :: n = 3
  procedure(twice), pointer :: p
  print '(6f12.4)', c * c, exp(c), log(c), sqrt(c), sin(c), cos(c), c**n, c**c, abs(c), tanh(c), sum([c, c]), product([c, c])
  print '(4f20.12)', z * z, exp(z), log(z), sqrt(z), sin(z), cos(z), z**n, z**z, abs(z), atan(z), dot_product([z, z], [z, z])
  print *, c / (c + 1), z / (z + 1), 1 / z
  print '(2f40.30)', w / (w + 1), exp(w), log(w), sqrt(w), sin(w), cos(w), w**n, w**w, abs(w)
  print '(2es40.30)', exp(q), exp(-90 * q), log(q), log(1d9 * q), log10(q), sqrt(q), sin(q), atan(q), q**q, q**n, sinh(q), cosh(q), &
    tanh(q), asinh(q), acosh(1 + q), atanh(q), sinh(q / 1000), mod(9 * q, 2._wide), fraction(9 * q), spacing(q), norm2([q, q])
  print *, nint(x), nint(real(x)), nint(10 * x, 8), floor(x), ceiling(x), anint(x), aint(x), nint(9 * q), floor(q)
  print *, mod(x, 0.75d0), modulo(x, 0.75d0), exponent(x), scale(x, n), sign(1d0, x), n**n, 2**(-n), x(3)**n, ishftc(n, 31)
  print '(4f20.12)', erf(x(2)), gamma(x(2)), log_gamma(x(2)), bessel_j0(x(2)), bessel_jn(n, x(2)), hypot(x(2), x(3)), erfc_scaled(x(2))
  p => twice
  print *, twice(c, n, z), p(c, n, z), c
contains
  complex(8) function twice(a, k, b)
    complex(4), value :: a
    integer, value :: k
    complex(8), value :: b
    a = 2 * a
    twice = a + k * b
  end function
end program
