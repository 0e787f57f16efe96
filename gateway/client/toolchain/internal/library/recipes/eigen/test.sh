# shellcheck shell=bash disable=SC2154
unpack eigen3 '*/test'
# The tests redefine M_PI, which the header of the intrinsics uses.
for test in determinant:1 product_large:2; do
	c++ -w -include emmintrin.h -I/usr/include/eigen3 "-DEIGEN_TEST_PART_${test#*:}" -DEIGEN_TEST_MAX_SIZE=100 \
		-o test.wasm "test/${test%:*}.cpp"
	job test.wasm --arg=r2 --arg=s1 </dev/null
done
