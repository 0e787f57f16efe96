# shellcheck shell=bash disable=SC2154
unpack bzip2
archive bz2 "" {blocksort,huffman,crctable,randtable,compress,decompress,bzlib}.c
cp bzlib.h "$prefix/include"
notice LICENSE
