#!/bin/sh
# Builds the test programs; needs clang-19, lld-19, wasi-libc and libclang-rt-19-dev-wasm32.
set -e
cd "$(dirname "$0")"
for p in ECHO LISTEN REMOVE; do
	clang-19 --target=wasm32-wasi --sysroot=/usr -Oz -D$p -Wl,--strip-debug,-z,stack-size=4096 -o "$(echo $p | tr A-Z a-z).wasm" programs.c
done
