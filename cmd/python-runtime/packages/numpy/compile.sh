#!/usr/bin/env bash
# Compiles NumPy, as ../package.sh describes.
# shellcheck source=cmd/python-runtime/packages/package.sh
. "$(dirname "$0")/../package.sh"

modules=(_core/_multiarray_umath linalg/_umath_linalg fft/_pocketfft_umath
	random/{_bounded_integers,_common,_generator,_mt19937,_pcg64,_philox,_sfc64,bit_generator,mtrand})

# meson_list ITEM... prints the items as a list of Meson.
meson_list() { echo "[$(printf "'%s', " "$@")]"; }

# WebAssembly has no floating-point status flags, and the C library does not define their names.
write_cross_file() {
	local flags=("${target_flags[@]}" -msimd128 -D_WASI_EMULATED_SIGNAL -DFE_{DIVBYZERO,OVERFLOW,UNDERFLOW,INVALID}=0)
	cat >cross.ini <<-END
		[binaries]
		c = $(meson_list clang-19 "${flags[@]}")
		cpp = $(meson_list clang++-19 "${flags[@]}" -nostdinc++ -isystem /usr/lib/llvm-19/include/wasm32-wasi/c++/v1 -L/usr/lib/llvm-19/lib/wasm32-wasi)
		ar = 'llvm-ar-19'
		cython = '$root/bin/cython'
		python = '$BUILD_PYTHON'
		[properties]
		longdouble_format = 'IEEE_QUAD_LE'
		[host_machine]
		system = 'wasi'
		cpu_family = 'wasm32'
		cpu = 'wasm32'
		endian = 'little'
	END
}

# Meson asks the native Python for its headers, which must be those of the WebAssembly build.
redirect_headers() {
	cp -r "$objects/source/Include" include
	cp "$objects/python/pyconfig.h" include
	{
		cat "$objects"/python/build/*/_sysconfigdata_*.py
		echo "build_time_vars['INCLUDEPY'] = '$root/include'"
	} >bin/target_sysconfig.py
	export _PYTHON_SYSCONFIGDATA_NAME=target_sysconfig PYTHONPATH=$root/bin
}

# Cython assumes that a hash has the size of a pointer, which ../../integers.patch changes.
widen_hashes() {
	sed -i -E 's/(#define __Pyx_PyInt_(From|As)Hash_t) .*/\1 PyLong_\2LongLong/' cython/Cython/Utility/ModuleSetupCode.c
}

# Only the objects are built, and they need not be position-independent.
# shellcheck disable=SC2016 # Ninja expands the variables.
compile_modules() (
	cd build
	# Cython records a source's path relative to its working directory, if the source is below it.
	sed -i -e 's/ -fPIC\b//' -e '/command = cython/s|cython -M $ARGS $in -o $out|in=$$(realpath $in); cd ..; cython -M $ARGS $$in -o build/$out|' build.ninja
	mapfile -t files < <(printf 'numpy/%s.cpython-313-wasm32-wasi.so\n' "${modules[@]}" | xargs ninja -t inputs | grep '\.o$')
	ninja -j"$JOBS" "${files[@]}"
	llvm-ar-19 qcsD ../package.a "${files[@]}"
)

# The tests and the build tools are of no use in a job. The configuration must not describe the build machine.
copy_python_files() {
	(cd source && find numpy -name '*.py' |
		grep -Ev '/(tests|distutils|f2py|doc|code_generators|lapack_lite|src|_build_utils|_examples|_pyinstaller)/|/(conftest|cversions|mypy_plugin)\.py' |
		xargs cp --parents -t ../site)
	install -D -m 644 -t site/numpy/_core/tests source/numpy/_core/tests/_natype.py # numpy.testing imports it.
	touch site/numpy/_core/tests/__init__.py
	sed -i 's/"f2py", //' site/numpy/__init__.py # "from numpy import *" would import it.
	sed -E -e '/"(commands|path)":/d' -e '/"build": \{/,/\},/d' build/numpy/__config__.py >site/numpy/__config__.py
}

add_notices() (
	cd source
	for file in LICENSE.txt LICENSES* $(find numpy -type f -name '*LICENSE*' | sort); do
		add_notice "NumPy, modified for Shardy: $file" <"$file"
	done
)

unpack source numpy
unpack cython cython
widen_hashes
apply_patches source
cp "$here/matrix_product.h" source/numpy/_core/src/common
add_notices
printf 'numpy.%s\n' "${modules[@]//\//.}" >modules.txt
echo -L/usr/lib/llvm-19/lib/wasm32-wasi -lc++ -lc++abi -lc-printscan-long-double >link.txt
echo -Wl,--wrap=npy_{{get,clear}_floatstatus_barrier,set_floatstatus_{divbyzero,overflow,underflow,invalid}} >>link.txt
echo -Wl,--wrap={dgemm_,dgetf2_,dtrsm_} >>link.txt
mkdir bin
printf '#!/bin/sh\nexec "%s" "%s" "$@"\n' "$BUILD_PYTHON" "$root/cython/cython.py" >bin/cython
chmod +x bin/cython
ln -s "$BUILD_PYTHON" bin/python3
export PATH=$root/bin:$PATH PYTHONHASHSEED=0
write_cross_file
redirect_headers

meson=("$BUILD_PYTHON" source/vendored-meson/meson/meson.py)
"${meson[@]}" setup build source --cross-file cross.ini -Dbuildtype=plain -Doptimization=2 -Db_ndebug=true \
	-Dblas=none -Dlapack=none -Ddisable-{optimization,threading,highway,svml,intel-sort}=true

compile_modules
copy_python_files
