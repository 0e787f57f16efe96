#!/bin/sh
# Builds wrapper.wasm; needs clang-19 and lld-19.
set -e
cd "$(dirname "$0")"
clang-19 --target=wasm32 -Os -mbulk-memory -ffreestanding -nostdlib -fno-jump-tables -fno-delete-null-pointer-checks \
	-fno-strict-aliasing -Wall -Werror -Wl,--no-entry,--import-memory,--strip-all -o wrapper.wasm heap.c relocate.c wrapper.c
