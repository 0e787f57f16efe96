! Words, separators, short records and namelists are read as in gfortran.
program fields
  implicit none
  character, parameter :: cr = achar(13), lf = achar(10)
  character(14) :: words(9) = [character(14) :: 'abcdef ghi j', 'a,,b', 'a, ,c', 'ab/cd e', 'a;b;c', '2*abcdef c', '(a) (b c', &
    '2*(a) b', 'a b c' // cr]
  character(10) :: numbers(6) = [character(10) :: '1;2;3', '1 2 3' // cr, '1' // lf // '2 3', '1e 2 3', '1e39 2 3', '1) 2 3']
  character(40) :: groups(8) = [character(40) :: '&g j=1!c' // lf // 'r=2!d' // lf // '/', 'R & D &g j=1 /', '&h j=5 &g j=1 /', &
    '&g j= r=1 /', '&g r= j=1 /', '&g r=,, j=1 /', '&g, j=1,, r=2 /', '&g a= j=1; r=2 /']
  character(3) :: a(3)
  integer :: k, j, status, unit
  real :: r(3)
  logical :: l(3)
  namelist /g/ j, r, a
  do k = 1, size(words)
    a = '?'
    read (words(k), *) a
    print *, words(k), a
  end do
  do k = 1, size(numbers)
    read (numbers(k), *, iostat=status) r
    print *, merge(r, -9.0, status == 0)
  end do
  do k = 1, size(groups)
    j = -9
    r = -9
    read (groups(k), nml=g)
    print *, j, r, a
  end do
  open (newunit=unit, status='scratch')
  write (unit, '(a)') 'ab', 'abcde', '12', '1.e1', 'T,F,T'
  rewind (unit)
  read (unit, '(a80)') a(:2)
  read (unit, '(bz, i5 / f8.2 / 3l4)') j, r(1), l
  print *, a, j, r(1), l
  read (words(1), '(a80)') a(1)
  print *, a(1)
  print '(i2, $)', 1, 2, 3
  print *
end program
