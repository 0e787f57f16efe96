# shellcheck shell=bash
# This is the test of the solvers with mixed precision, which factorise in both precisions.
unpack lapack '*/TESTING/'{LIN,MATGEN,dstest.in}
gfortran -w -o test.wasm TESTING/MATGEN/dla{tms,tm1,gge,gsy,rnd,ran,rot}.f \
	TESTING/LIN/{dchkab,ddrva[bc],derra[bc],dget08,alaerh,alahd,aladhd,alareq,chkxer,dlarhs,dlatb4,dpot06,xerbla}.f -llapack
job test.wasm <TESTING/dstest.in >test.out
[[ $(grep -c 'passed the threshold' test.out) == 2 ]] && ! grep -i 'fail' test.out
