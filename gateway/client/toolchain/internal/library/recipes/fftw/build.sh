# shellcheck shell=bash disable=SC2154
# shellcheck source=/dev/null
. "$here/configure.sh"
for name in fftw3 fftw3f; do
	flags=-I.
	[[ $name == fftw3 ]] || flags+=" -DFFTW_SINGLE"
	archive $name "$flags" {api,kernel,reodft,dft,dft/scalar,dft/scalar/codelets,rdft,rdft/scalar,rdft/scalar/r2*}/*.c
	archive ${name}_threads "$flags" threads/!(openmp).c
	ln -s lib${name}_threads.a "$prefix/lib/lib${name}_omp.a" # The interface is the same.
done
cp api/fftw3.{h,f} "$prefix/include"
cat - api/fftw3.f03.in <<<"  integer, parameter :: C_FFTW_R2R_KIND = C_INT32_T" >"$prefix/include/fftw3.f03"
notice COPYRIGHT COPYING
