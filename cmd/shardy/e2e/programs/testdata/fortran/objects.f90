! Polymorphism, finalisation, allocatable strings, namelists and stream files.
module models
  implicit none
  type, abstract :: force
  contains
    procedure(law), deferred :: at
  end type
  abstract interface
    pure real(8) function law(self, x)
      import
      class(force), intent(in) :: self
      real(8), intent(in) :: x
    end function
  end interface
  type, extends(force) :: spring
    real(8), allocatable :: stiffness(:)
    character(:), allocatable :: name
    integer :: uses = 7
  contains
    procedure :: at => pull
    final :: forget
  end type
  integer :: forgotten = 0
contains
  pure real(8) function pull(self, x)
    class(spring), intent(in) :: self
    real(8), intent(in) :: x
    pull = -self%stiffness(1) * x - self%stiffness(2) * x**3
  end function

  subroutine forget(self)
    type(spring) :: self
    forgotten = forgotten + self%uses
  end subroutine
end module

program objects
  use models
  use iso_fortran_env
  implicit none
  class(force), allocatable :: f, copy
  character(60) :: settings = '&setup steps=3, dt=2*0.25 /'
  integer :: steps, unit, status
  integer(int64) :: position
  real(real64) :: dt(2), back(2)
  namelist /setup/ steps, dt
  read (settings, nml=setup)
  allocate (spring :: f)
  select type (f)
  type is (spring)
    f%stiffness = [1d0, 0.25d0]
    f%name = 'soft' // ' spring'
  end select
  allocate (copy, source=f)
  deallocate (f)
  open (newunit=unit, file='state', access='stream', status='replace')
  write (unit) steps, dt
  read (unit, pos=5) back
  inquire (unit, pos=position)
  read (unit, iostat=status) back(1)
  close (unit, status='delete')
  write (output_unit, *) copy%at(back(2)), forgotten, position, status == iostat_end
  open (newunit=unit, file='state', status='old', iostat=status)
  print *, status /= 0
end program
