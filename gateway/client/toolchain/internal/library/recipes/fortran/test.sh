# shellcheck shell=bash
# The runtime's own tests need a build of LLVM, so fortran_test.go of the suite compares programs with gfortran's instead. This
# checks that a program in C can use the library.
cat >test.c <<'END'
int lnblnk_(const char *, long);
int main(void) { return lnblnk_("two  ", 5) != 3; }
END
cc -o test.wasm test.c -lgfortran
job test.wasm
