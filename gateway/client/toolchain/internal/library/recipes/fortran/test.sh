# shellcheck shell=bash disable=SC2154
# The runtime's own tests need LLVM's build, so the suite compares Fortran programs with gfortran's instead. This is the test that
# flang's source has for calling the runtime from C alone.
unpack llvm-toolchain-19 '*/flang/'{include,test/Runtime/no-cpp-dep.c}
cc -Iflang/include -o test.wasm flang/test/Runtime/no-cpp-dep.c -lgfortran
job test.wasm
