# shellcheck shell=bash disable=SC2154
unpack lapack '*/'{BLAS/SRC,CBLAS/src,CBLAS/include,LICENSE}
cp CBLAS/include/cblas_mangling_with_flags.h.in CBLAS/include/cblas_mangling.h
compiler=gfortran archive blas "" BLAS/SRC/*.f{,90}
compiler=gfortran archive cblas "" CBLAS/src/*.f
archive cblas "-ICBLAS/include -DADD_" CBLAS/src/cblas_*.c
cp CBLAS/include/cblas{,_mangling}.h "$prefix/include"
notice LICENSE
