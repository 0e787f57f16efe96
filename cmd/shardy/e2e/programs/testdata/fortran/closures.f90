! Internal procedures are passed as arguments, also by several open calls of their host.
module integrals
  implicit none
  abstract interface
    real(8) function integrand(x, label)
      real(8) :: x
      character(*) :: label
    end function
  end interface
contains
  recursive real(8) function midpoint(f) result(total)
    procedure(integrand) :: f
    integer :: i
    total = 0
    do i = 1, 4
      total = total + f((i - 0.5d0) / 4, 'four') / 4
    end do
  end function

  recursive real(8) function cube(depth, scale, outer) result(volume)
    integer :: depth
    real(8) :: scale
    procedure(integrand), optional :: outer
    volume = midpoint(slice)
  contains
    recursive real(8) function slice(x, label) result(y)
      real(8) :: x
      character(*) :: label
      y = scale * x + len(label)
      if (label /= 'four') return
      if (present(outer)) y = y + outer(x, 'outer')
      if (depth > 0) y = y + cube(depth - 1, scale + x, slice)
    end function
  end function
end module

program closures
  use integrals
  implicit none
  integer :: i
  real(8) :: total = 0
  do i = 1, 300
    total = total + cube(2, dble(i))
  end do
  print *, total
end program
