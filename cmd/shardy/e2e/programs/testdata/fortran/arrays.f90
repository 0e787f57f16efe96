! The intrinsics of arrays work, and large arrays do not overflow the stack.
module kernels
  implicit none
contains
  subroutine increment(from, to)
    real :: from, to
    to = from + 1
  end subroutine

  ! flang's own information on aliases would let the third call reuse what the first has read.
  subroutine alternate(x, i, j, k, l)
    real :: x(2)
    integer, value :: i, j, k, l
    call increment(x(i), x(j))
    call increment(x(k), x(l))
    call increment(x(i), x(j))
  end subroutine

  real(8) function automatic(n)
    integer :: n, i
    real(8) :: work(n, n)
    work = spread([(i, i = 1, n)], 1, n)
    automatic = sum(work(::7, ::5))
  end function

  real(8) function fixed(n)
    integer :: n
    real(8) :: work(1200, 1000)
    work = n
    fixed = sum(work(:n, :))
  end function

  recursive integer function nested(depth) result(total)
    integer :: depth, own(100000)
    own = depth
    total = 0
    if (depth > 0) total = nested(depth - 1)
    total = total + sum(own)
  end function
end module

program arrays
  use kernels
  implicit none
  integer :: m(3, 4), i
  integer, volatile :: one = 1, two = 2
  real(8) :: a(3, 4)
  real :: x(2) = 0, b(2, 2) = 5
  m = reshape([(mod(7 * i, 5), i = 1, 12)], shape(m))
  a = m / 4d0
  call alternate(x, one, two, two, one)
  print *, x, automatic(1100), fixed(3), nested(4)
  print *, matmul(m, transpose(m)), matmul(transpose(a), a), matmul(a(:, 1), m), matmul(real(a), a(1, :))
  print *, matmul(cmplx(a, 1, 8), a(2, :)), matmul(m > 1, m(1, :) > 1), matmul(real(a), real(a(1, :)))
  print *, maxloc(a), minloc(m, 1), maxval(a, 2), minval(m, mask=m > 0), count(m > 1, 1), any(m > 3), product(m + 1, 2), iany(m)
  print *, findloc(m, 2), findloc(m, 2, back=.true.), findloc(m, 9), findloc(a, 1, 1), findloc(m, 4_8, 2, mask=a > 0, kind=8)
  print *, findloc(['ab ', 'cd '], 'cd', 1), findloc(m > 3, .true.), findloc(m(3:1:-1, :), 3.0), findloc(m, 2, mask=.false.)
  print *, cshift(m, 1, 2), eoshift(m(1, :), -1), pack(m, m > 2), unpack([1, 2], [.true., .false., .true.], 0), spread(x, 1, 2)
  call alternate(b(2, :), one, two, two, one)
  b(1, :) = b(2, 2:1:-1)
  b(:, 1) = b(2:1:-1, 1)
  print *, b
  print *, transfer(x, m(1, :)), merge(1, 0, m(:, 1) > 2), sum(a, 1), dot_product(a(1, :), m(2, :))
end program
