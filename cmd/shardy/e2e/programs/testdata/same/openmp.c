// The first two results would be wrong if the pragmas were ignored.
#include <omp.h>
#include <stdio.h>

static int fibonacci(int n) {
  int a, b;
  if (n < 2) return n;
#pragma omp task shared(a) untied
  a = fibonacci(n - 1);
#pragma omp task shared(b) if (n > 5)
  b = fibonacci(n - 2);
#pragma omp taskwait
  return a + b;
}

int main(void) {
  int kept = 3, parts = 0, last = 0;
  long long sum = 0;
  double scale = 0.5, total = 0;
#pragma omp parallel firstprivate(kept)
  kept++;
#pragma omp parallel num_threads(4) reduction(+ : parts)
  parts += 1 << omp_get_thread_num();
  omp_set_num_threads(3);
#pragma omp parallel for schedule(static, 7) reduction(+ : sum) lastprivate(last)
  for (int i = 0; i < 1000; i++) sum += last = i;
#pragma omp parallel for schedule(static, 1) reduction(+ : sum)
  for (unsigned i = 0; i < 1000; i += 3) sum += i;
#pragma omp parallel firstprivate(scale)
  {
#pragma omp for schedule(dynamic) collapse(2)
    for (long long i = 50; i > 0; i -= 3)
      for (int j = 0; j < 9; j++) {
#pragma omp atomic
        total += scale * i * j;
      }
#pragma omp sections
    {
#pragma omp critical
      sum += 11;
#pragma omp section
#pragma omp critical
      sum += 13;
    }
#pragma omp single
    sum += fibonacci(12);
  }
  printf("%d %d %d %lld %g\n", kept, parts, last, sum, total);
}
