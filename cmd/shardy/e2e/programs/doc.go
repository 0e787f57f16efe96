// Package programs builds existing C, C++ and Fortran programs with `shardy build`, and compares their results with those of
// their native builds. Its tests download sources and prepare the sysroot, so they run only if the environment
// variable PROGRAMS_CACHE names a directory for the builds, as it does in the suite "programs".
package programs
