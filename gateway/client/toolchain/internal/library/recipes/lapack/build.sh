# shellcheck shell=bash disable=SC2154
unpack lapack '*/'{SRC,INSTALL,LICENSE}
notice LICENSE
cd SRC || exit

# The Makefile leaves out the files that need XBLAS.
echo 'TIMER = INT_CPU_TIME' >../make.inc
# shellcheck disable=SC2016 # make expands the variables.
read -ra objects < <(make -s --eval 'list: ; @echo $(sort $(ALLOBJ) $(DEPRECSRC))' list)
sources=()
for object in "${objects[@]}"; do
	[[ $object == la_* ]] || sources+=("${object%.o}".[fF]?(90))
done

# The other files use these modules. Most of a program's time is spent in BLAS, so -O1 suffices.
JOBS=1 compiler=gfortran archive lapack "" la_constants.f90 la_xisnan.F90
compiler=gfortran archive lapack -O1 "${sources[@]}"
