/* This header has the interface of GCC's. See cpu.c for the answers. */
#pragma once

/* Leaf 1, register c */
#define bit_SSE3 (1u << 0)
#define bit_PCLMUL (1u << 1)
#define bit_SSSE3 (1u << 9)
#define bit_FMA (1u << 12)
#define bit_SSE4_1 (1u << 19)
#define bit_SSE4_2 (1u << 20)
#define bit_MOVBE (1u << 22)
#define bit_POPCNT (1u << 23)
#define bit_AES (1u << 25)
#define bit_XSAVE (1u << 26)
#define bit_OSXSAVE (1u << 27)
#define bit_AVX (1u << 28)
#define bit_F16C (1u << 29)
#define bit_RDRND (1u << 30)
/* Leaf 1, register d */
#define bit_CMOV (1u << 15)
#define bit_MMX (1u << 23)
#define bit_SSE (1u << 25)
#define bit_SSE2 (1u << 26)
/* Leaf 7, register b */
#define bit_BMI (1u << 3)
#define bit_AVX2 (1u << 5)
#define bit_BMI2 (1u << 8)
#define bit_AVX512F (1u << 16)
#define bit_AVX512DQ (1u << 17)
#define bit_AVX512CD (1u << 28)
#define bit_SHA (1u << 29)
#define bit_AVX512BW (1u << 30)
#define bit_AVX512VL (1u << 31)

void __shardy_cpuid(unsigned *) __asm__("__shardy_cpuid");

#define __cpuid_count(leaf, subleaf, a, b, c, d)                                 \
  do {                                                                           \
    unsigned __registers[4] = {(unsigned)(leaf), 0, (unsigned)(subleaf), 0};     \
    __shardy_cpuid(__registers);                                                 \
    (a) = __registers[0];                                                        \
    (b) = __registers[1];                                                        \
    (c) = __registers[2];                                                        \
    (d) = __registers[3];                                                        \
  } while (0)
#define __cpuid(leaf, a, b, c, d) __cpuid_count(leaf, 0, a, b, c, d)

static __inline unsigned __get_cpuid_max(unsigned __range, unsigned *__vendor) {
  unsigned __values[4] = {0};
  __values[0] = __range;
  __shardy_cpuid(__values);
  if (__vendor) *__vendor = __values[1];
  return __values[0];
}

static __inline int __get_cpuid_count(unsigned __leaf, unsigned __subleaf, unsigned *__a, unsigned *__b, unsigned *__c, unsigned *__d) {
  if (__leaf > __get_cpuid_max(__leaf & 0x80000000, 0)) return 0;
  __cpuid_count(__leaf, __subleaf, *__a, *__b, *__c, *__d);
  return 1;
}

static __inline int __get_cpuid(unsigned __leaf, unsigned *__a, unsigned *__b, unsigned *__c, unsigned *__d) {
  return __get_cpuid_count(__leaf, 0, __a, __b, __c, __d);
}
