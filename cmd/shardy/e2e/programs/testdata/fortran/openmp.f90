! Loops, reductions and threadprivate variables of OpenMP.
program openmp
  use omp_lib
  implicit none
  integer, save :: own = 10
  !$omp threadprivate(own)
  integer :: i, total, seen(0:2), count
  real(8) :: x(1000)
  total = 0
  count = 0
  call omp_set_num_threads(3)
  !$omp parallel
  own = own + omp_get_thread_num()
  seen(omp_get_thread_num()) = own
  !$omp end parallel
  !$omp parallel do reduction(+:total) schedule(dynamic, 7)
  do i = 1, size(x)
    x(i) = sqrt(dble(i))
    total = total + i
    !$omp critical
    count = count + 1
    !$omp end critical
  end do
  print *, seen, own, total, count, x(999), omp_in_parallel()
end program
