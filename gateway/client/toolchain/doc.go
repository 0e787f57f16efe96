// Package toolchain compiles C, C++ and Fortran programs that were written for GCC on Linux to programs for jobs.
// docs/how-to/c-programs.md and fortran-programs.md describe what users see.
//
// All workers would agree on a result that differs from the native one, so verification cannot find such a difference.
// The package therefore reproduces the behaviour of x86-64 Linux where it can, and otherwise prefers an error to a
// silent difference.
//
// # Compilation
//
//  1. The command line of GCC is parsed, and the options that only concern a native build are dropped (request.go).
//  2. clang compiles each file for wasm64, to a listing of unoptimised LLVM code.
//  3. The listing is edited where clang has no option: for variadic arguments, conversions of floats, errno and common
//     variables (listing.go). clang then compiles it.
//  4. The linker runs with the libraries of package sysroot (link.go).
//  5. The program is prepared for threads, package memory64 lowers the memory to 32 bits, calls of the wrong
//     type are adapted, and runs of zeros are removed from the data (program.go).
//
// For Fortran, flang writes the listing (fortran.go), which first gets the calling conventions of WebAssembly and the behaviour of
// gfortran (fortran_listing.go). Its runtime is a recipe of package library.
//
// The package calls the linker itself, so the result depends neither on the host's libraries nor on whether wasm-opt is
// installed. The result is an ordinary WASI program, which admission treats like any other.
//
// A header or an archive that is missing in step 2 or 4 may belong to a library that is built on demand (libraries.go).
//
// # Builds and comparisons
//
// [Toolchain.Build] runs make, configure or CMake with these steps in place of the compilers. A build may run the
// programs that it links, so they begin with two lines of shell that call [Toolchain.Launch].
//
// [RunNative] runs the native build of a program on a task, and [Compare] finds the first difference from the job's
// result. Launch and RunNative run the user's own programs with the user's rights, and without a sandbox.
//
// This package is not offered to other programs, and may change in any release.
package toolchain
