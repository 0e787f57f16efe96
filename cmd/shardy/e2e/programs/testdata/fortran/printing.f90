! List-directed output, G0 and infinities have gfortran's form.
program printing
  use ieee_arithmetic
  implicit none
  real :: r(9), inf
  integer :: i, j
  character(200) :: line, record(5) = ""
  character(5) :: word = 'a b'
  namelist /group/ i, word
  inf = ieee_value(inf, ieee_positive_inf)
  r = [0., 1., -0.1, 0.099, 1e8, 999999999., 1e-37, inf, -inf]
  do i = 1, size(r)
    print *, r(i), dble(r(i)), real(r(i), 16), '|'
    print *, cmplx(r(i), 1.), cmplx(r(i), 1, 8), 'z', cmplx(r(i), 1, 16)
    print '(2(g0, "|"), g0.4, f0.2, f9.2, f8.2, f4.1, f3.1, es12.3, g12.3, e12.4, d12.4, 1pe12.4, sp, f10.2)', &
      r(i), dble(r(i)), (r(i), j = 1, 12)
  end do
  print *, 1_1, -1_2, huge(1), -huge(1_8), 1_16, .true., 'a', 'b', 1, 'c', inf - inf, 1d300
  print *, (i, i = 1, 30)
  print *
  print *, '', 'after nothing', repeat('long ', 30)
  write (*, '(a)', advance='no') 'one '
  write (*, '(i0, t10, a)') 2, 'three'
  write (line, *) 1.5d0, 7
  print '(a)', trim(line)
  write (record, nml=group)
  word = ''
  read (record, nml=group)
  print *, word
end program
