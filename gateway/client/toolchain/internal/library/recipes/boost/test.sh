# shellcheck shell=bash disable=SC2154
unpack boost1.83 '*/libs/'{dynamic_bitset,rational,smart_ptr}/test
for test in dynamic_bitset/test/dyn_bitset_unit_tests2 rational/test/rational_example smart_ptr/test/shared_ptr_test; do
	c++ -w -o test.wasm libs/$test.cpp
	job test.wasm </dev/null
done
