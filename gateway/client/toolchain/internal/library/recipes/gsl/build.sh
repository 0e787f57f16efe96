# shellcheck shell=bash disable=SC2154
# shellcheck source=/dev/null
. "$here/configure.sh"
mkdir "$prefix/include/gsl"
cp gsl*.h ./*/gsl*.h "$prefix/include/gsl"
mapfile -t files < <(for directory in !(cblas|doc|utils)/Makefile.am; do automake_files "$directory" 'lib\w+_la_SOURCES'; done)
archive gsl "-I. -I../prefix/include" version.c "${files[@]}"
mapfile -t files < <(automake_files cblas/Makefile.am libgslcblas_la_SOURCES)
archive gslcblas "-I. -I../prefix/include" "${files[@]}"
notice AUTHORS COPYING
