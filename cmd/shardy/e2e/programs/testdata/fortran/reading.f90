! List-directed input tells numbers from words, in a string and in a stream.
program reading
  implicit none
  character(10) :: fields(14) = [character(10) :: '12abc', 'e', '-', '.', '+', 'e5', '1.5x', '3-4', '-17', '+.5d1', '2*7', '5.', &
    '-inf', '8/']
  integer :: k, i, bad_integer, bad_real, unit
  real :: r
  complex :: z
  do k = 1, size(fields)
    read (fields(k), *, iostat=bad_integer) i
    read (fields(k), *, iostat=bad_real) r
    print *, fields(k), merge(i, -9, bad_integer == 0), merge(r, -9.0, bad_real == 0)
  end do
  open (newunit=unit, status='scratch', access='stream', form='formatted')
  write (unit, '(a)') '-12,( -1.5e1 , .25 )', '-2,5;'
  rewind (unit)
  read (unit, *) i, z
  read (unit, *, decimal='comma') r
  print *, i, z, r
  block ! The last digit of each number decides its value.
    character(2100) :: long(3)
    real(8) :: d
    long = [character(2100) :: '0.'//repeat('0', 300)//'15e301', '16777217.'//repeat('0', 300)//'1', &
      '9007199254740993.'//repeat('0', 2000)//'1']
    do k = 1, size(long)
      read (long(k), *) r
      read (long(k), '(f2100.0)') d
      print *, r, d
    end do
  end block
end program
