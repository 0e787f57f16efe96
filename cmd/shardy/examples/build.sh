#!/bin/sh
# Compiles a C source file into a job module.
#
# Usage: build.sh MEMORY_BYTES SOURCE.c OUTPUT.wasm [COMPILER_FLAG...]
#
# Requires clang-19 and wasm-ld-19 (Debian: clang-19 lld-19). The module has no libc, no imports,
# and one memory whose size is fixed at MEMORY_BYTES. Pass -msimd128 to enable SIMD.
#
# The stack has 64 KiB, unless a flag such as -Wl,-z,stack-size=1048576 sets another size. It lies below
# the globals, so that an overflow traps instead of overwriting them. LOCKED_LAYOUT=1 puts it above
# them, which only reproduces the built-in modules, whose hashes are fixed.
set -eu
memory=$1 source=$2 output=$3
shift 3
[ -n "${LOCKED_LAYOUT:-}" ] || set -- -Wl,--stack-first "$@"
exec clang-19 --target=wasm32 -std=c17 -O3 -nostdlib -Wall -Wextra -Werror -mbulk-memory \
	-I "$(dirname "$0")/c" -Wl,-z,stack-size=65536 "$@" \
	-Wl,--no-entry -Wl,--strip-all \
	-Wl,--initial-memory="$memory" -Wl,--max-memory="$memory" \
	-o "$output" "$source"
