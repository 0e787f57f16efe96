#!/usr/bin/env bash
# compile-numpy.sh ARCHIVES OBJECTS compiles NumPy for WASI in the current directory, which must be empty. ARCHIVES is the directory
# with the files of numpy-sources.txt, and OBJECTS that of compile.sh. build.sh calls this script, and sets BUILD_PYTHON and JOBS.
#
# The results are libnumpy.a (the extension modules) and site/numpy (the Python files).
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
archives=$1
objects=$2
root=$PWD

# WASI has no dynamic linking, so driver/numpy.c makes these modules built-in.
modules=(_core/_multiarray_umath linalg/_umath_linalg fft/_pocketfft_umath
	random/{_bounded_integers,_common,_generator,_mt19937,_pcg64,_philox,_sfc64,bit_generator,mtrand})

unpack() {
	mkdir "$1"
	tar -xf "$2" -C "$1" --strip-components=1 --no-same-owner
}

# meson_list ITEM... prints the items as a list of Meson.
meson_list() { echo "[$(printf "'%s', " "$@")]"; }

# WebAssembly has no floating-point status flags, and the C library does not define their names.
write_cross_file() {
	local flags=(--target=wasm32-wasi "--sysroot=$objects/sysroot/usr" -mnontrapping-fptoint -msimd128 "-ffile-prefix-map=$root=." "-ffile-prefix-map=$objects=.."
		-D_WASI_EMULATED_SIGNAL -DFE_{DIVBYZERO,OVERFLOW,UNDERFLOW,INVALID}=0)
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

# The module mtrand has a second copy of the distributions, with other integer types. In one program, its functions need other names.
rename_legacy_distributions() {
	local name flags=(-DNP_RANDOM_LEGACY=1)
	for name in $(grep -oE '\brandom_[a-z0-9_]+\(' source/numpy/random/src/distributions/distributions.c | tr -d '(' | sort -u); do
		flags+=("-D$name=mtrand_$name")
	done
	sed -i "s/\['-DNP_RANDOM_LEGACY=1'\]/$(meson_list "${flags[@]}")/" source/numpy/random/meson.build
}

# Only the objects are built, and they need not be position-independent.
# shellcheck disable=SC2016 # Ninja expands the variables.
compile_modules() (
	cd build
	# Cython records a source's path relative to its working directory, if the source is below it.
	sed -i -e 's/ -fPIC\b//' -e '/command = cython/s|cython -M $ARGS $in -o $out|in=$$(realpath $in); cd ..; cython -M $ARGS $$in -o build/$out|' build.ninja
	mapfile -t files < <(printf 'numpy/%s.cpython-313-wasm32-wasi.so\n' "${modules[@]}" | xargs ninja -t inputs | grep '\.o$')
	ninja -j"$JOBS" "${files[@]}"
	llvm-ar-19 qcsD ../libnumpy.a "${files[@]}"
)

# The tests and the build tools are of no use in a job. The configuration must not describe the build machine.
copy_python_files() {
	mkdir site
	(cd source && find numpy -name '*.py' |
		grep -Ev '/(tests|distutils|f2py|doc|code_generators|lapack_lite|src|_build_utils|_examples|_pyinstaller)/|/(conftest|cversions|mypy_plugin)\.py' |
		xargs cp --parents -t ../site)
	install -D -m 644 -t site/numpy/_core/tests source/numpy/_core/tests/_natype.py # numpy.testing imports it.
	touch site/numpy/_core/tests/__init__.py
	sed -i 's/"f2py", //' site/numpy/__init__.py # "from numpy import *" would import it.
	sed -E -e '/"(commands|path)":/d' -e '/"build": \{/,/\},/d' build/numpy/__config__.py >site/numpy/__config__.py
}

unpack source "$archives"/numpy_2.2.4+ds.orig.tar.xz
unpack cython "$archives"/cython_3.0.11+dfsg.orig.tar.xz
patch -d source -p1 --fuzz=0 <"$here/numpy-integers.patch"
mkdir bin
printf '#!/bin/sh\nexec "%s" "%s" "$@"\n' "$BUILD_PYTHON" "$root/cython/cython.py" >bin/cython
chmod +x bin/cython
ln -s "$BUILD_PYTHON" bin/python3
export PATH=$root/bin:$PATH PYTHONHASHSEED=0
write_cross_file
redirect_headers
rename_legacy_distributions
sed -i 's/defined(__EMSCRIPTEN__)/defined(__wasm__)/' source/numpy/_core/include/numpy/npy_cpu.h

meson=("$BUILD_PYTHON" source/vendored-meson/meson/meson.py)
"${meson[@]}" setup build source --cross-file cross.ini -Dbuildtype=plain -Doptimization=2 -Db_ndebug=true \
	-Dblas=none -Dlapack=none -Ddisable-{optimization,threading,highway,svml,intel-sort}=true

compile_modules
copy_python_files
