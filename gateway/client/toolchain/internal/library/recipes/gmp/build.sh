# shellcheck shell=bash disable=SC2154
# shellcheck source=/dev/null
. "$here/configure.sh"

# operations FILE NAME... writes a source file for each of the functions that a generic file can define.
operations() {
	local name
	for name in "${@:2}"; do printf '#define OPERATION_%s 1\n#include "generic/%s.c"\n' "$name" "$1" >"mpn/$name.c"; done
}
operations logops_n {and,andn,nand,ior,iorn,nior,xor,xnor}_n
operations popham popcount hamdist
operations sec_aors_1 sec_{add,sub}_1
operations sec_div sec_div_{qr,r}
operations sec_pi1_div sec_pi1_div_{qr,r}

flags="-I. -D__GMP_WITHIN_GMP"
mapfile -t files < <(for directory in . mpz mpq mpf printf scanf rand; do
	automake_files $directory/Makefile.am 'lib(gmp|mp.|printf|scanf|random)_la_SOURCES'
done)
archive gmp "$flags" "${files[@]}" tal-reent.c mpn/*.c \
	mpn/generic/!(logops_n|popham|sec_aors_1|sec_div|sec_pi1_div|udiv_w_sdiv|div_qr_1?_pi2).c
compiler=c++ archive gmpxx "-I. -D__GMP_WITHIN_GMPXX" cxx/!(dummy).cc
cp gmp.h gmpxx.h "$prefix/include"
notice README COPYING.LESSERv3 COPYINGv3 COPYINGv2
