// Admission calls shardy_uncaught with a C++ exception that has left main. The terminate handler reports it.
// The address has 32 bits, like all that admission sees.
void *__cxa_begin_catch(void *);
_Noreturn void terminate(void) __asm__("_ZSt9terminatev");

void shardy_uncaught(unsigned exception) {
  __cxa_begin_catch((void *)(unsigned long)exception);
  terminate();
}
