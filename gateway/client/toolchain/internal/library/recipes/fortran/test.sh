# shellcheck shell=bash disable=SC2154
# This runs those of gfortran's own tests for some kinds of input and output that need no option and are meant to succeed.
# flang's tests need a build of LLVM, so fortran_test.go of the suite compares further programs with gfortran's.
# shellcheck disable=SC1091
. "$here/gcc.sh"
tests=gcc/testsuite/gfortran.dg
unpack_gcc "$tests"/{arrayio,dtio,inquire,list_read,namelist,streamio}_'[0-9]*'

# Two tests are refused: dtio_14 has a literal that flang would misread, and list_read_9 calls fputc.
gfortran "$tests/dtio_14.f90" 2>refusal && exit 1
grep 'put it in parentheses' refusal
gfortran "$tests/list_read_9.f90" 2>refusal && exit 1
grep 'fputc is not available' refusal
# dtio_15 is left out. It expects gfortran's value of iostat_inquire_internal_unit, which the standard leaves to the compiler.
rm "$tests"/{dtio_14,list_read_9,dtio_15}.f90

count=0
for test in "$tests"/*; do
	if ! grep -qE 'dg-do +run' "$test" || grep -qE 'dg-(additional-)?options|dg-shouldfail' "$test"; then continue; fi
	echo "$test"
	gfortran -o test.wasm "$test"
	job test.wasm --output-files -o result.tar
	count=$((count + 1))
done
((count > 100))

# A program in C can use the library.
cat >test.c <<'END'
int gfortran_extension_lnblnk(const char *, long);
int main(void) { return gfortran_extension_lnblnk("two  ", 5) != 3; }
END
cc -o test.wasm test.c -lgfortran
job test.wasm
