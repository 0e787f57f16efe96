# shellcheck shell=bash disable=SC2154
# The benchmark verifies complex, real and real-to-real transforms of several ranks, and fails if an error is too large.
# shellcheck source=/dev/null
. "$here/configure.sh"
problems=(--arg=--verify={ocf1024,icb77x12,orf1000,irb6x10x9,ocf1009,ok64e10x15o01,ocf32v7})
for flags in "-lfftw3_threads -lfftw3" "-DFFTW_SINGLE -DBENCHFFT_SINGLE -lfftw3f_threads -lfftw3f"; do
	# shellcheck disable=SC2086
	cc -w -I. -o bench.wasm tests/{bench,hook,fftw-bench}.c libbench2/!(useropt).c $flags
	job bench.wasm --arg=-v2 "${problems[@]}" </dev/null | tee log
	[[ $(grep -c '^[io][crk].* [0-9.e-]* [0-9.e-]*$' log) == "${#problems[@]}" ]]
done
