# shellcheck shell=bash disable=SC2154
# shellcheck source=/dev/null
. "$here/configure.sh"
cc -w -O1 -fno-lto -I. -c tests/{memory,misc,refmpf,refmpn,refmpq,refmpz,spinner,trace}.c
ar rc libtests.a ./*.o
for test in tests/{mpz/{t-tdiv,logic,t-popcount,t-fac_ui},mpq/t-aors,mpf/t-sqrt,misc/t-printf}.c tests/cxx/t-ostream.cc; do
	cc -w -I. -Itests -o test.wasm "$test" libtests.a -lgmpxx -lgmp
	job test.wasm </dev/null
done
