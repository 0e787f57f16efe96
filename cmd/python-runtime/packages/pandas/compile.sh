#!/usr/bin/env bash
# Compiles pandas, as ../package.sh describes.
# shellcheck source=cmd/python-runtime/packages/package.sh
. "$(dirname "$0")/../package.sh"

numpy=$3

# In this runtime, numpy.intp has 64 bits although C's npy_intp has 32; see ../numpy/integers.patch. pandas uses intp_t
# and NPY_INTP for the elements of arrays, which must match numpy.intp, and npy_intp only for shapes.
widen_declarations() {
	mkdir -p declarations/numpy
	sed -E -e 's/^ctypedef npy_(u?)intp +(u?intp_t)$/ctypedef npy_\1int64 \2/' -e 's/^ +NPY_INTP$/& "NPY_INT64"/' \
		"$numpy/source/numpy/__init__.cython-30.pxd" >declarations/numpy/__init__.pxd
}

list_modules() {
	find pandas -name '*.pyx' | sed -e 's/\.pyx$//' -e 's|/|.|g' | sort
	printf 'pandas._libs.%s\n' json pandas_datetime pandas_parser
}

copy_python_files() {
	find pandas -name '*.py' -o -name '*.tpl' | grep -Ev '^pandas/(tests/|conftest)' | xargs cp --parents -t ../site
	sed -E 's/.*pandas_([0-9.]+).*/__version__ = "\1"\n__git_version__ = ""/' "$here/sources.txt" \
		>../site/pandas/_version_meson.py
}

unpack source pandas
apply_patches source
widen_declarations
cp "$here/references.h" source
cd source
for file in LICENSE LICENSES/*; do
	add_notice "pandas, modified for Shardy: $file" <"$file"
done
list_modules >../modules.txt
copy_python_files

# The script generate_pxi.py imports Cython too.
PYTHONHASHSEED=0 PYTHONPATH=$numpy/cython make --no-builtin-rules -j"$JOBS" -f "$here/modules.mk" \
	CC="${cc[*]@Q}" CYTHON="${BUILD_PYTHON@Q} -m cython" NUMPY="$numpy"
