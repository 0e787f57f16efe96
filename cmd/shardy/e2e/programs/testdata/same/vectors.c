// GCC lets programs use the types of SSE with operators, initialisers and subscripts.
#include <immintrin.h>
#include <stdio.h>

int main(int count, char **arguments) {
  __m128 floats = {0.5f, 1.5f, 2.5f, count};
  __m128d doubles = _mm_set_pd(0.25, count);
  __m128i integers = _mm_set1_epi64x(0xffffffff);
  floats = floats * floats + _mm_set1_ps(0.125f);
  doubles = _mm_sqrt_pd(doubles) / doubles;
  integers += _mm_set1_epi64x(count);
  printf("%g %g %g %lld\n", floats[1], _mm_cvtss_f32(floats), doubles[1], integers[1]);
}
