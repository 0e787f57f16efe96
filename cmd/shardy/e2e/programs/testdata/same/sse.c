// SSE is announced, and works.
#include <immintrin.h>
#include <stdio.h>

int main(int argc, char **argv) {
#ifdef __SSE2__
  float *v = _mm_malloc(16, 16);
  _mm_store_ps(v, _mm_sqrt_ps(_mm_set_ps(1, 2, 3, argc)));
  __m128i sum = _mm_adds_epu8(_mm_set1_epi16(200 * argc), _mm_set1_epi8(100));
  printf("%.9g %x\n", v[1], _mm_movemask_epi8(sum));
#endif
}
