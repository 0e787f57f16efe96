#!/bin/sh
# Builds the wrappers for modules with segments, with stacks, and with both; needs clang-19 and lld-19.
set -e
cd "$(dirname "$0")"
build() {
	clang-19 --target=wasm32 -Os -mbulk-memory -ffreestanding -nostdlib -fno-jump-tables -fno-delete-null-pointer-checks \
		-fno-strict-aliasing -Wall -Werror -Wl,--no-entry,--import-memory,--strip-all -o "$@"
	chmod 644 "$1"
}
build segments.wasm heap.c relocate.c wrapper.c frames.c
build stacks.wasm plain.c stacks.c
build both.wasm heap.c relocate.c wrapper.c stacks.c
