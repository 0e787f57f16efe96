#!/usr/bin/env bash
# cc.sh OPTION... -o OBJECT -c SOURCE compiles one file of the sysroot, with the variadic calls that programs have, and
# with their options for threads; see threadFlags in package toolchain.
set -euo pipefail
clang=(clang-19 --target=wasm64-wasi -Qunused-arguments -matomics -mbulk-memory -Xclang -disable-red-zone "${@:1:$#-4}")

"${clang[@]}" -S -emit-llvm -fno-lto -Xclang -disable-llvm-passes -fno-discard-value-names -o - "${*: -1}" |
	awk -f "$(dirname "${BASH_SOURCE[0]}")/variadic.awk" |
	"${clang[@]}" -x ir -o "${*: -3:1}" -c -
