#!/usr/bin/env bash
# Compiles SQLite and CPython's module sqlite3, as ../package.sh describes.
# shellcheck source=cmd/python-runtime/packages/package.sh
. "$(dirname "$0")/../package.sh"

# The features are those that Python's usual distributions have. A long double would be emulated in software.
options=(-DSQLITE_ENABLE_{MATH_FUNCTIONS,FTS4,FTS3_PARENTHESIS,FTS5,RTREE} -DSQLITE_MAX_VARIABLE_NUMBER=250000
	-DSQLITE_THREADSAFE=0 -DSQLITE_OMIT_{WAL,LOAD_EXTENSION} -DSQLITE_TEMP_STORE=3 -DLONGDOUBLE_TYPE=double)

unpack source sqlite3
apply_patches source
add_notice SQLite <source/LICENSE.md
cp -r "$objects/source/Lib/sqlite3" site
echo _sqlite3 >modules.txt

mkdir build
cd build
make -f ../source/main.mk TOP=../source BCC=clang-19 sqlite3.c
"${cc[@]}" -Os "${options[@]}" -c sqlite3.c
printf '%s\n' "$objects"/source/Modules/_sqlite/*.c |
	compile_each -I. "-I$objects/source/Include/internal" -DPY_SQLITE_HAVE_SERIALIZE -c
llvm-ar-19 qcsD ../package.a ./*.o
