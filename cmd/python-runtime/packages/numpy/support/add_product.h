// This is the interface between linear_algebra.c and matrix_product.cpp.
#pragma once

#include "../matrix_product.h"

// add_matrix_product is like matrix_product for doubles, but adds the product to c, or subtracts it.
bool add_matrix_product(bool subtract, Matrix a, Matrix b, Matrix c, long rows, long depth, long columns);
