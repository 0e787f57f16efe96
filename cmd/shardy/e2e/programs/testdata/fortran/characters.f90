! gfortran's procedures for single characters, as subroutines and as functions.
character(3) :: c
integer :: status
open (10, status='scratch', access='stream')
call fputc(10, 'ab')
call fputc(10, 'c', status)
print *, status
rewind 10
call fgetc(10, c)
print *, c
do i = 1, 2
  status = next(c)
  print *, status, c
end do
call fgetc(11, c, status)
print *, status
call fget(c, status)
print *, status
call fput('x')
call fput(achar(10), status)
print *, status
contains
integer function next(c)
  character(*) :: c
  integer :: fgetc
  next = fgetc(10, c)
end
end
