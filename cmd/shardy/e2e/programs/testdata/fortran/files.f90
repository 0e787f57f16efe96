! Files are opened, shared and positioned as in gfortran.
program files
  implicit none
  character(20) :: line
  integer :: status, n
  open (10, file='a', action='read', iostat=status)
  print *, 'missing', status > 0
  open (10, file='a', status='old', form='unformatted', iostat=status)
  open (10, file='a', access='stream') ! The options of the OPEN that failed are forgotten.
  write (10) 'one', achar(10), 'two'
  read (10, pos=5, iostat=status) line(:8)
  inquire (10, pos=n)
  print *, status, line(:3), n
  close (10)
  open (10, file='a', status='new', iostat=status) ! The file survives the failure.
  inquire (10, number=n)
  print *, 'exists', status > 0, n

  ! The last line has no newline.
  open (10, file='a', status='old', action='read')
  open (11, file='a', action='read', access='stream', form='formatted')
  read (10, '(/ a)') line
  backspace (10)
  call show(10)
  call show(11)
  read (11, '(a)', advance='no', iostat=status) line
  print *, status, line
  close (11)
  open (10, file='a', position='rewind')
  call show(10)

  ! An OPEN closes the unit's previous file.
  open (10, file='b', action='readwrite', access='direct', recl=4)
  write (10, rec=1) 7
  read (10, rec=2, iostat=status) n
  print *, 'no record', status > 0
  open (10, file='c', access='stream', form='formatted')
  write (10, '(a)', advance='no') 'a longer line'
  close (10)

  open (10, file='c', position='append')
  backspace (10)
  call show(10)
  write (10, '(i0)') 1, 2, 3, 4
  rewind (10)
  write (10, '(a)') 'replaced'
  rewind (10)
  call show(10)
  close (10, status='delete')
  open (10, file='a', access='direct', recl=5)
  read (10, rec=2) line(:2)
  print *, line(:2)
  close (10, status='delete')

  ! The modes of the previous file are forgotten, and a stream is changed in place.
  open (10, file='a', decimal='comma', delim='quote')
  open (10, file='b', access='stream', form='formatted', status='replace', sign='plus')
  write (10, *) 1.5, 'a'
  write (10, '(a)') 'abcdef', 'ghi'
  write (10, '(a)', pos=22, advance='no') 'Y'
  write (10, '(a)', pos=1, advance='no') 'X'
  close (10)
  open (10, file='b')
  do n = 1, 4
    call show(10)
  end do
  close (10, status='delete')
  open (10, file='a')
  close (10, status='delete')
contains
  subroutine show(unit)
    integer, intent(in) :: unit
    read (unit, '(a)') line
    print *, line
  end subroutine
end program
