# shellcheck shell=bash disable=SC2154
# shellcheck source=/dev/null
. "$here/configure.sh"
for test in check block_header filter_flags filter_str index microlzma vli; do
	cc -w -DHAVE_CONFIG_H -I. -Isrc/common -Isrc/liblzma -o test.wasm tests/test_$test.c -llzma
	job test.wasm --memory=256 --data files=tests/files </dev/null
done
