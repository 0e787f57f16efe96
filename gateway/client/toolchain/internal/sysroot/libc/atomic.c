// The compiler calls these functions for atomic variables of more than 8 bytes. Nothing interrupts them; see scheduler.h.
#include "internal.h"

WEAK void load(size_t size, void *variable, void *result, int order) __asm__("__atomic_load");
WEAK void store(size_t size, void *variable, void *value, int order) __asm__("__atomic_store");
WEAK bool replace(size_t size, void *variable, void *expected, void *value, int, int) __asm__("__atomic_compare_exchange");
WEAK void exchange(size_t size, char *variable, char *value, char *result, int order) __asm__("__atomic_exchange");

void load(size_t size, void *variable, void *result, int order) { memcpy(result, variable, size); }
void store(size_t size, void *variable, void *value, int order) { memcpy(variable, value, size); }

bool replace(size_t size, void *variable, void *expected, void *value, int success_order, int failure_order) {
  bool equal = !memcmp(variable, expected, size);
  memcpy(equal ? variable : expected, equal ? value : variable, size);
  return equal;
}

// The value and the result may be the same object.
void exchange(size_t size, char *variable, char *value, char *result, int order) {
  for (size_t i = 0; i < size; i++) {
    char old = variable[i];
    variable[i] = value[i];
    result[i] = old;
  }
}

#define UPDATE(name, result)                                                                                         \
  WEAK __uint128_t fetch_##name(__uint128_t *, __uint128_t, int order) __asm__("__atomic_fetch_" #name "_16"); \
  __uint128_t fetch_##name(__uint128_t *variable, __uint128_t value, int order) {                                    \
    __uint128_t old = *variable;                                                                                     \
    *variable = result;                                                                                              \
    return old;                                                                                                      \
  }

UPDATE(add, old + value)
UPDATE(sub, old - value)
UPDATE(and, old & value)
UPDATE(or, old | value)
UPDATE(xor, old ^ value)
UPDATE(nand, ~(old & value))
