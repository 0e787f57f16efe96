// NumPy's own BLAS and LAPACK have scalar loops. The linker sends the calls of three of their routines here, where most
// of the work becomes matrix products. The originals compute small blocks and the uncommon cases.
//
// As in Fortran, matrices are stored by columns, rows are numbered from 1, and arguments are passed by reference.
#include "../matrix_product.h"

// A triangle or a panel with at most so many columns is not divided further.
enum { max_undivided = 8 };

int __real_dgemm_(char *transa, char *transb, int *m, int *n, int *k, double *alpha, double *a, int *lda, double *b,
                  int *ldb, double *beta, double *c, int *ldc);
int __real_dtrsm_(char *side, char *uplo, char *transa, char *diag, int *m, int *n, double *alpha, double *a, int *lda,
                  double *b, int *ldb);
int __real_dgetf2_(int *m, int *n, double *a, int *lda, int *pivots, int *info);
int dlaswp_(int *n, double *a, int *lda, int *first, int *last, int *pivots, int *step);

// is reports whether an option begins with a letter, in either case.
static bool is(const char *option, char letter) { return (*option | 0x20) == (letter | 0x20); }

// transposed returns the transpose of an operand of dgemm.
static Matrix transposed(double *data, int leading, const char *trans) {
  long near = sizeof(double), far = leading * near;
  bool plain = is(trans, 'N');
  return (Matrix){.data = (char *)data, .row_stride = plain ? far : near, .column_stride = plain ? near : far};
}

// dgemm sets c to alpha a b + beta c. It multiplies the transposes, whose rows are contiguous.
int __wrap_dgemm_(char *transa, char *transb, int *m, int *n, int *k, double *alpha, double *a, int *lda, double *b,
                  int *ldb, double *beta, double *c, int *ldc) {
  Matrix left = transposed(b, *ldb, transb);
  Matrix right = transposed(a, *lda, transa);
  Matrix result = transposed(c, *ldc, "N");
  bool sets = *beta == 0 && *alpha == 1;
  bool adds = *beta == 1 && (*alpha == 1 || *alpha == -1);
  if (sets && matrix_product(sizeof(double), left, right, result, *n, *k, *m)) return 0;
  if (adds && add_matrix_product(*alpha < 0, left, right, result, *n, *k, *m)) return 0;
  return __real_dgemm_(transa, transb, m, n, k, alpha, a, lda, b, ldb, beta, c, ldc);
}

// subtract_product subtracts the product of a (m by k) and b (k by n) from c, which is in the same matrix as b.
static void subtract_product(int m, int n, int k, double *a, int lda, double *b, double *c, int ldb) {
  __wrap_dgemm_("N", "N", &m, &n, &k, &(double){-1}, a, &lda, b, &ldb, &(double){1}, c, &ldb);
}

// dtrsm solves a x = alpha b for a triangular a, and stores x in b. It solves for one half of the unknowns, and
// eliminates them from the other half's equations.
int __wrap_dtrsm_(char *side, char *uplo, char *transa, char *diag, int *m, int *n, double *alpha, double *a, int *lda,
                  double *b, int *ldb) {
  if (!is(side, 'L') || !is(transa, 'N') || *alpha != 1 || *m <= max_undivided || *n < max_undivided) {
    return __real_dtrsm_(side, uplo, transa, diag, m, n, alpha, a, lda, b, ldb);
  }
  int solved = *m / 2;
  int rest = *m - solved;
  int solved_at = is(uplo, 'L') ? 0 : rest;
  int rest_at = is(uplo, 'L') ? solved : 0;
  __wrap_dtrsm_(side, uplo, transa, diag, &solved, n, alpha, a + solved_at * (*lda + 1), lda, b + solved_at, ldb);
  subtract_product(rest, *n, solved, a + rest_at + solved_at * *lda, *lda, b + solved_at, b + rest_at, *ldb);
  return __wrap_dtrsm_(side, uplo, transa, diag, &rest, n, alpha, a + rest_at * (*lda + 1), lda, b + rest_at, ldb);
}

// dgetf2 computes the LU factorisation of a panel with partial pivoting, first for its left half and then for its
// right one. It sets info to the number of the first pivot that is zero, or to 0.
int __wrap_dgetf2_(int *m, int *n, double *a, int *lda, int *pivots, int *info) {
  if (*n <= max_undivided || *m < *n) return __real_dgetf2_(m, n, a, lda, pivots, info);
  int one = 1;
  int left = *n / 2;
  int right = *n - left;
  int below = *m - left;
  double *top_right = a + left * *lda;
  __wrap_dgetf2_(m, &left, a, lda, pivots, info);
  dlaswp_(&right, top_right, lda, &one, &left, pivots, &one);
  __wrap_dtrsm_("Left", "Lower", "N", "Unit", &left, &right, &(double){1}, a, lda, top_right, lda);
  subtract_product(below, right, left, a + left, *lda, top_right, top_right + left, *lda);

  int right_info;
  __wrap_dgetf2_(&below, &right, top_right + left, lda, pivots + left, &right_info);
  if (*info == 0 && right_info > 0) *info = left + right_info;
  for (int i = left; i < *n; i++) pivots[i] += left;
  return dlaswp_(&left, a, lda, &(int){left + 1}, n, pivots, &one);
}
