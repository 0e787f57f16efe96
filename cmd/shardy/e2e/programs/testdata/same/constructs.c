// The members of these teams take several turns within every construct of OpenMP.
#include <omp.h>
#include <stdio.h>

enum { N = 40 };
static int private_count;
#pragma omp threadprivate(private_count)

static unsigned slow(unsigned x) {
  for (int i = 0; i < 200000; i++) x = (x ^ x >> 15) * 2654435761u + 1;
  return x % 1000;
}

int main(void) {
  unsigned v[2][N] = {{1}}, chain = 0, guarded = 0, locked = 0, histogram[4] = {0}, tasks = 0, sizes = 0;
  int last = -1, owners[N], singles = 0;
  long double wide = 0;
  omp_nest_lock_t lock;
  omp_init_nest_lock(&lock);
  omp_set_num_threads(5);
#pragma omp parallel
  {
    private_count = omp_get_thread_num();
    omp_set_num_threads(2); // This lasts only for the region.
    for (int step = 0; step < 4; step++) {
#pragma omp for schedule(dynamic, 3) nowait
      for (int i = 0; i < N / 2; i++) v[!(step % 2)][i] = slow(v[step % 2][(i + 1) % N] + i);
#pragma omp for schedule(guided) lastprivate(last)
      for (int i = N - 1; i >= N / 2; i--) v[!(step % 2)][last = i] = slow(v[step % 2][i - 1] + i);
#pragma omp single nowait
      singles++;
#pragma omp barrier
    }
#pragma omp for ordered schedule(static, 3) nowait
    for (int i = 0; i < N; i++) {
      owners[i] = omp_get_thread_num();
      if (slow(i) % 3) {
#pragma omp ordered
        chain = chain * 31 + i;
      }
    }
#pragma omp for ordered schedule(runtime) reduction(+ : histogram[:4])
    for (unsigned long i = 0; i < N; i++) {
      histogram[slow(i) % 4]++;
#pragma omp ordered
      tasks = tasks * 31 + i;
    }
    unsigned chosen;
#pragma omp single copyprivate(chosen)
    chosen = slow(7);
    for (int i = 0; i < 8; i++) {
#pragma omp critical
      guarded = slow(guarded + chosen);
      omp_set_nest_lock(&lock);
      omp_set_nest_lock(&lock);
      omp_unset_nest_lock(&lock);
      locked = slow(locked);
      omp_unset_nest_lock(&lock);
#pragma omp atomic
      wide += 0.5;
    }
#pragma omp single
#pragma omp taskloop reduction(+ : tasks)
    for (int i = 0; i < N; i++) tasks += slow(i);
#pragma omp parallel
#pragma omp atomic
    sizes += omp_get_num_threads() + 10 * omp_get_level() + 100 * omp_in_parallel();
  }
  int kept = 0;
#pragma omp parallel reduction(+ : kept)
  kept += private_count == omp_get_thread_num();
  printf("%u %u %d %d %u %u %u %u %u %g %d\n", v[0][0], v[0][N - 1], last, singles, chain, guarded, locked, tasks, sizes, (double)wide, kept);
  for (int i = 0; i < N; i++) printf("%d", owners[i]);
  printf(" %u %u\n", histogram[0], histogram[3]);
}
