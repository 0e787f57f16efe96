// This file lets C++ use libgfortran's declarations. Their macros break other headers, so it must be included last.
#pragma once
#include <cmath>

#define restrict __restrict
extern "C" {
#include "io/io.h"
}
#undef complex
