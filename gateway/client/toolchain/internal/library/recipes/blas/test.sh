# shellcheck shell=bash
# The tests of level 1 have the functions with complex results. All tests report their failures only in their output.
unpack lapack '*/'{BLAS/TESTING,CBLAS/testing,CBLAS/include}
passes() { grep -q PASS "$1" && ! grep 'FAIL\|FATAL\|SUSPECT' "$1"; }

for name in cblat1 zblat1 dblat1; do
	sed -i '/CALL .B1NRM2/d' BLAS/TESTING/$name.f # This part subtracts infinities, and fails with gfortran too.
	gfortran -w -o $name.wasm BLAS/TESTING/$name.f -lblas
	job $name.wasm >$name.out
	passes $name.out
done

gfortran -w -o dblat3.wasm BLAS/TESTING/dblat3.f -lblas
job dblat3.wasm --output-files <BLAS/TESTING/dblat3.in | tar -x
passes dblat3.out

cp CBLAS/include/cblas_test.h CBLAS/testing
gfortran -w -DADD_ -o cblas.wasm CBLAS/testing/c_zbl{at1.f,as1.c} -lblas
job cblas.wasm >cblas.out
passes cblas.out
