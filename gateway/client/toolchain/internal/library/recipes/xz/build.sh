# shellcheck shell=bash disable=SC2154
# shellcheck source=/dev/null
. "$here/configure.sh"
archive lzma "-DHAVE_CONFIG_H -I. -Isrc/common $(printf -- '-I%s ' src/liblzma/*/)" \
	src/liblzma/*/!(*gen|*_small).c src/common/tuklib_{physmem,cpucores}.c
cp -r src/liblzma/api/lzma{,.h} "$prefix/include"
notice COPYING.0BSD
