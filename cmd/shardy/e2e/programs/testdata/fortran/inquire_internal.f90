! The standard names the status of an inquiry about an internal unit, and leaves its value to the compiler.
module points
  type point
    integer :: x = 0
  contains
    procedure :: show
    generic :: write(formatted) => show
  end type
contains
  subroutine show(self, unit, kind, widths, status, message)
    class(point), intent(in) :: self
    integer, intent(in) :: unit, widths(:)
    character(*), intent(in) :: kind
    integer, intent(out) :: status
    character(*), intent(inout) :: message
    inquire (unit=unit, size=n, iostat=status, iomsg=message)
  end
end
use iso_fortran_env
use points
type(point) :: p
character(9) :: text
integer :: status
write (text, '(dt)', iostat=status) p
print *, status == iostat_inquire_internal_unit
end
