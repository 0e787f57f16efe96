# shellcheck shell=bash
# These are the steps of `make test`. The program gets the library's header as any other would.
unpack bzip2 '*/bzip2.c' '*/sample*'
cc -O2 -o bzip2.wasm bzip2.c -lbz2
for n in 1 2 3; do
	job bzip2.wasm --arg=-$n <sample$n.ref | cmp - sample$n.bz2
	job bzip2.wasm --arg=-d <sample$n.bz2 | cmp - sample$n.ref
done
