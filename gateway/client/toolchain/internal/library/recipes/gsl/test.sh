# shellcheck shell=bash disable=SC2154
# shellcheck source=/dev/null
. "$here/configure.sh"
for part in rng specfunc integration roots multimin; do
	mapfile -t files < <(automake_files $part/Makefile.am test_SOURCES)
	# shellcheck disable=SC2046
	cc -w -I. -o test.wasm "${files[@]}" $(gsl-config --cflags --libs)
	job test.wasm </dev/null
done
