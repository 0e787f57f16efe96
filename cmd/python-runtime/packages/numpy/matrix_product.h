// This is the interface of support/matrix_product.cpp, for product.patch and support/linear_algebra.c.
#pragma once

#include <stdbool.h>

typedef struct {
  char *data;
  long row_stride;    // in bytes
  long column_stride; // in bytes
} Matrix;

// matrix_product sets c (rows by columns) to the product of a (rows by depth) and b (depth by columns), which must not
// overlap it. The elements are floats of item_size bytes. If it returns false, it has changed nothing, and the caller
// must compute the product.
bool matrix_product(int item_size, Matrix a, Matrix b, Matrix c, long rows, long depth, long columns);

// add_matrix_product is like matrix_product for doubles, but adds the product to c, or subtracts it.
bool add_matrix_product(bool subtract, Matrix a, Matrix b, Matrix c, long rows, long depth, long columns);
