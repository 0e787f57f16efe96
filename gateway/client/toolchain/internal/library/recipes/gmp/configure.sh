# shellcheck shell=bash disable=SC2154
# A limb has 64 bits, as on x86-64, and all code is the generic C.
unpack gmp
sed -E -e 's/@GMP_LIMB_BITS@/64/' -e 's/@DEFN_LONG_LONG_LIMB@//' -e 's/@CC@/gcc/' -e 's/@CFLAGS@/-O2/' -e 's/@\w+@/0/' gmp-h.in >gmp.h
cp mpn/generic/gmp-mparam.h .
{
	define HAVE_{ALLOCA,ALLOCA_H,DOUBLE_IEEE_LITTLE_ENDIAN,LIMB_LITTLE_ENDIAN,LONG_DOUBLE,LONG_LONG,RAISE,SSTREAM,STD__LOCALE} \
		HAVE_ATTRIBUTE_{CONST,MALLOC,MODE,NORETURN} HAVE_DECL_{FGETC,FSCANF,OPTARG,UNGETC,VFPRINTF} \
		HAVE_{FLOAT,INTTYPES,LANGINFO,LOCALE,STDINT,SYS_TIME,SYS_TYPES,UNISTD}_H HAVE_{INTMAX,INTPTR,PTRDIFF,QUAD,UINT_LEAST32}_T \
		HAVE_{GETTIMEOFDAY,LOCALECONV,MEMSET,NL_LANGINFO,STRCHR,STRERROR,STRNLEN,STRTOL,STRTOUL,VSNPRINTF} \
		NO_ASM WANT_FFT WANT_TMP_ALLOCA TIME_WITH_SYS_TIME RETSIGTYPE=void restrict=__restrict 'VERSION="6.3.0"' \
		SIZEOF_{MP_LIMB_T,UNSIGNED_LONG,VOID_P}=8 SIZEOF_UNSIGNED=4 SIZEOF_UNSIGNED_SHORT=2 \
		'count_leading_zeros(n,x)=((n) = __builtin_clzl(x))' 'count_trailing_zeros(n,x)=((n) = __builtin_ctzl(x))'
} >config.h
for table in fac sieve fib bases trialdivtab jacobitab psqr; do cc -w -fno-lto -o gen-$table gen-$table.c; done
./gen-fac 64 0 >fac_table.h
./gen-sieve 64 >sieve_table.h
./gen-fib header 64 0 >fib_table.h
./gen-fib table 64 0 >mpn/fib_table.c
./gen-bases header 64 0 >mp_bases.h
./gen-bases table 64 0 >mpn/mp_bases.c
./gen-trialdivtab 64 8000 >trialdivtab.h
./gen-jacobitab >jacobitab.h
./gen-psqr 64 0 >perfsqr.h
