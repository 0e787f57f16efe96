/* These are the common intrinsics that SIMDe lacks. */
#pragma once
#include <mm_malloc.h>
#define _mm_popcnt_u32(x) __builtin_popcount(x)
#define _mm_popcnt_u64(x) ((long long)__builtin_popcountll(x))
#define _MM_ROUND_NEAREST 0

/* Programs flush denormal numbers only for speed. A job keeps them. */
#define _MM_DENORMALS_ZERO_OFF 0
#define _MM_DENORMALS_ZERO_ON 0x40
#define _MM_GET_DENORMALS_ZERO_MODE() _MM_DENORMALS_ZERO_OFF
#define _MM_SET_DENORMALS_ZERO_MODE(mode) ((void)(mode))
