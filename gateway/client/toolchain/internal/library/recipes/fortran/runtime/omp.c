// The module omp_lib calls the routines of C. These names serve the programs that declare the routines themselves.
#include <omp.h>

#define WEAK __attribute__((weak))
#define QUERY(type, name) WEAK type name##_(void) { return name(); }
#define SETTING(name) WEAK void name##_(const int *value) { name(*value); }
#define LOCKS(kind)                                                                      \
  _Static_assert(sizeof(omp_##kind##_t) <= 8, "a lock of omp_lib is an integer(8)");     \
  WEAK void omp_init_##kind##_(omp_##kind##_t *l) { omp_init_##kind(l); }                \
  WEAK void omp_destroy_##kind##_(omp_##kind##_t *l) { omp_destroy_##kind(l); }          \
  WEAK void omp_set_##kind##_(omp_##kind##_t *l) { omp_set_##kind(l); }                  \
  WEAK void omp_unset_##kind##_(omp_##kind##_t *l) { omp_unset_##kind(l); }              \
  WEAK int omp_test_##kind##_(omp_##kind##_t *l) { return omp_test_##kind(l); }

QUERY(int, omp_get_thread_num)
QUERY(int, omp_get_num_threads)
QUERY(int, omp_get_max_threads)
QUERY(int, omp_get_num_procs)
QUERY(int, omp_get_thread_limit)
QUERY(int, omp_get_level)
QUERY(int, omp_get_dynamic)
QUERY(int, omp_get_nested)
QUERY(int, omp_in_parallel)
QUERY(double, omp_get_wtime)
QUERY(double, omp_get_wtick)
SETTING(omp_set_num_threads)
SETTING(omp_set_dynamic)
SETTING(omp_set_nested)
SETTING(omp_set_max_active_levels)
LOCKS(lock)
LOCKS(nest_lock)
