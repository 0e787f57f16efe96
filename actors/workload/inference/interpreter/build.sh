#!/bin/sh
# build.sh [DIRECTORY] builds kernel.wasm and decoder.wasm; it needs clang-19, lld-19 and wasi-libc.
set -e
cd "$(dirname "$0")"
compile="clang-19 --target=wasm32 -std=gnu17 -O3 -mllvm -disable-lsr -Wall -Wextra -ffreestanding -nostdlib -mbulk-memory -msimd128
	-ffp-contract=off -fno-strict-aliasing -fno-builtin-memcpy"
object=$(mktemp)
trap 'rm -f "$object"' EXIT
# The general steps need -fwrapv. It would slow down the float32 steps in kernel.c, because it keeps
# constant offsets from being folded into loads and stores. A vectorised loop would compare
# addresses, on which the fuel of these steps must not depend.
build() {
	$compile $2 -fno-vectorize -c -o "$object" c/kernel.c
	$compile -fwrapv -Wl,--no-entry,--strip-all,--stack-first,-z,stack-size=65536,--initial-memory=4194304,--max-memory=4194304 \
		-o "$1" c/*.S "$object" $(ls c/*.c | grep -v c/kernel.c) /usr/lib/wasm32-wasi/libc.a
}
build "${1:-.}/kernel.wasm"
build "${1:-.}/decoder.wasm" "-DDECODER -Wno-unused-function"
