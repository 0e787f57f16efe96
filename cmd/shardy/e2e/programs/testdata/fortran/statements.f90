! Each kind of statement, item and result passes between flang's code and libgfortran.
module points
  implicit none
  type :: point
    integer :: id = 1
    real(8) :: at(0:1) = [0.5d0, -2d0]
  end type
  type, extends(point) :: place
    character(4) :: name = 'home'
  end type
  type :: counter
    integer :: n = 7
  end type
  interface write(formatted)
    module procedure write_counter
  end interface
contains
  subroutine write_counter(c, unit, iotype, values, iostat, iomsg)
    class(counter), intent(in) :: c
    integer, intent(in) :: unit, values(:)
    character(*), intent(in) :: iotype
    integer, intent(out) :: iostat
    character(*), intent(inout) :: iomsg
    write (unit, '(a, *(1x, i0))', iostat=iostat) iotype, c%n, values
  end subroutine
end module

program statements
  use points
  implicit none
  call groups
  call sections
  call conditions
  call numbers
  call inquiries
  call permissions
contains
  subroutine groups
    type(place) :: places
    type(point) :: ends(2)
    type(counter) :: visits
    logical(1) :: flag
    complex :: z
    character(80) :: text
    namelist /given/ places, ends, flag, z
    namelist /counted/ visits
    text = "&given places%id=5 places%name='work' ends(2)%at(1)=3 flag=t z=(1,2) /"
    read (text, nml=given)
    write (*, nml=given)
    write (*, nml=counted)
    print *, places, ends, visits
    print "(dt'x'(2, 3))", visits
  end subroutine

  subroutine sections
    character(6) :: lines(5)
    type(point) :: p(3)
    integer :: v(6)
    lines = '-'
    v = 0
    write (lines(5:1:-2), '(i3)') 1, 2, 3
    read (lines(1:5:2), *) v(2:6:2)
    read (lines(::2), *) p%id
    print '(*(a))', lines
    lines(:4) = ['(i2,  ', 'wrong ', '8i3)  ', 'wrong ']
    print lines(1:3:2), v, p%id, v(1:0)
  end subroutine

  subroutine conditions
    character(80) :: message, word
    integer :: status, unit, n
    integer(2) :: count
    open (newunit=unit, file='ab' // trim('sent '), status='old', iostat=status, iomsg=message)
    print *, status, message
    open (newunit=unit, status='scratch')
    write (unit, '(a)') '12 x', 'last'
    rewind (unit)
    message = 'unchanged'
    read (unit, '(i2, 1x, a5)', advance='no', size=count, iostat=status, iomsg=message) n, word
    print *, unit, n, count, status, message
    read (unit, *, err=10) n
    print *, 'no error'
10  read (unit, *, end=20) n
    print *, 'no end'
20  write (unit, *, iostat=status) n
    print *, status
    read (2_8**40, *, iostat=status) n
    print *, status
  end subroutine

  subroutine numbers
    character(40) :: text
    real :: up, down
    real(16) :: q
    integer(16) :: wide
    text = '0.1'
    read (text, *, round='up') up
    read (text, *, round='down') down
    print '(2z9)', up, down
    text = '1.25e4000 123456789012345678901234567890'
    read (text, *) q, wide
    print *, q, wide, tiny(1.0) / 8, -0.0
    print '(g12.6, 1x, es0.3, 1p, g0.4, 2x, $)', 99.99995, 1234.5, 1234.5
    print '(rz, f6.2, dc, f6.2)', 2.999, 2.5
  end subroutine

  subroutine inquiries
    character(200) :: directory
    character(12) :: access, position
    logical(1) :: opened
    integer(2) :: number
    integer(8) :: bytes, next
    directory = repeat('x', len(directory))
    call getcwd(directory)
    inquire (iolength=bytes) place(), number
    open (12, file='records', access='direct', recl=bytes, convert='big_endian')
    write (12, rec=2) place(), 3_2
    flush (12)
    inquire (file=trim(directory) // '/records', opened=opened, number=number, size=bytes, nextrec=next, access=access, position=position)
    print *, opened, number, bytes, next, access, position
    read (12, rec=2) next
    print *, next
    close (12, status='delete')
  end subroutine

  subroutine permissions
    integer :: access
    open (13, file='present')
    print *, access('present  ', 'rw'), access('present', ' '), access('absent', 'r'), access('present', '?')
    close (13, status='delete')
  end subroutine
end program
