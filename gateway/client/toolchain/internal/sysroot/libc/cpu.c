// These functions answer the instructions cpuid and xgetbv, in an array of the registers a to d. Every worker describes the same
// CPU. It has no AVX, because vectors of 128 bits are the fastest in WebAssembly.
#include <x86/cpuid.h>
#include <string.h>

enum { A, B, C, D, BASIC_LEAVES = 7, EXTENDED = 0x80000000, FAMILY_6 = 0x600, SAVES_X87_AND_SSE = 3 };

void __shardy_cpuid(unsigned *registers) {
  unsigned leaf = registers[A];
  memset(registers, 0, 4 * sizeof *registers);
  if (leaf == 0) {
    registers[A] = BASIC_LEAVES;
    memcpy(&registers[B], "WebA", 4);
    memcpy(&registers[D], "ssem", 4);
    memcpy(&registers[C], "bly ", 4);
  } else if (leaf == 1) {
    registers[A] = FAMILY_6;
    registers[C] = bit_SSE3 | bit_SSSE3 | bit_SSE4_1 | bit_SSE4_2 | bit_POPCNT;
    registers[D] = bit_CMOV | bit_MMX | bit_SSE | bit_SSE2;
  } else if (leaf == EXTENDED) {
    registers[A] = EXTENDED;
  }
}

void __shardy_xgetbv(unsigned *registers) {
  registers[A] = SAVES_X87_AND_SSE;
  registers[D] = 0;
}
