#!/bin/sh
# Builds kernel.wasm; needs clang-19, lld-19 and wasi-libc.
set -e
cd "$(dirname "$0")"
clang-19 --target=wasm32 -std=gnu17 -O3 -mllvm -disable-lsr -Wall -Wextra -ffreestanding -nostdlib -mbulk-memory -msimd128 -ffp-contract=off -fwrapv -fno-strict-aliasing -fno-builtin-memcpy \
	-Wl,--no-entry,--strip-all,--stack-first,-z,stack-size=65536,--initial-memory=4194304,--max-memory=4194304 -o "${1:-kernel.wasm}" c/*.S c/*.c /usr/lib/wasm32-wasi/libc.a
