// This program relies on the size of its teams, and on the iterations that each member gets. It has no barrier.
#include <omp.h>
#include <stdio.h>
#include <stdlib.h>

int main(void) {
  unsigned seeds[4] = {1, 2, 3, 4}, sum = 0;
  char owners[3][12] = {0};
  int last = 0, sizes = 0;
  omp_set_num_threads(4);
#pragma omp parallel for reduction(+ : sum)
  for (int i = 0; i < 1001; i++) sum += i * (unsigned)rand_r(&seeds[omp_get_thread_num()]);
#pragma omp parallel for schedule(static, 2) lastprivate(last)
  for (unsigned i = 0; i < 11; i++) owners[0][last = i] = '0' + omp_get_thread_num();
#pragma omp parallel for schedule(static, 5)
  for (long long i = 6; i >= 0; i--) owners[1][i] = '0' + omp_get_thread_num();
#pragma omp parallel for
  for (unsigned i = 0; i < 2; i++) owners[2][i] += '0' + omp_get_thread_num();
#pragma omp parallel reduction(+ : sizes)
  sizes += omp_get_num_threads();
  printf("%u %s %s %s %d %d\n", sum, owners[0], owners[1], owners[2], last, sizes);
}
