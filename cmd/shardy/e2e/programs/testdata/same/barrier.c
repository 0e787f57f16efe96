// Each region has one barrier, and relies on all members of its team.
#include <omp.h>
#include <stdio.h>

static int own = 1;
#pragma omp threadprivate(own)

int main(void) {
  int early[3] = {-9, -9, -9}, late[3] = {-9, -9, -9}, copied[3], next[3], told[3];
  omp_set_num_threads(3);
#pragma omp parallel
  {
    int id = omp_get_thread_num();
    early[id] = 0;
#pragma omp for
    for (int i = 0; i < 100; i++) early[id] += i;
    next[id] = early[(id + 1) % 3];
  }
#pragma omp parallel
  {
    int sum = 0;
#pragma omp for
    for (int i = 0; i < 100; i++) sum += i;
    late[omp_get_thread_num()] = sum;
  }
  int samples = 0;
#pragma omp parallel reduction(+ : samples)
  {
#pragma omp single
    own = 5;
    samples += 100;
  }
  printf("%d\n", samples);
  own = 5;
#pragma omp parallel copyin(own)
  copied[omp_get_thread_num()] = ++own;
#pragma omp parallel
  {
    int value;
#pragma omp single copyprivate(value)
    value = 8;
    told[omp_get_thread_num()] = value++;
  }
  for (int i = 0; i < 3; i++) printf("%d %d %d\n", next[i], copied[i], told[i]);
  printf("%d\n", late[0] + late[1] + late[2]);
}
