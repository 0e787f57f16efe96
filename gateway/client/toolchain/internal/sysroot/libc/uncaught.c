// Admission calls shardy_uncaught with a C++ exception that has left main. The terminate handler reports it.
void *__cxa_begin_catch(void *);
_Noreturn void terminate(void) __asm__("_ZSt9terminatev");

void shardy_uncaught(void *exception) {
  __cxa_begin_catch(exception);
  terminate();
}
