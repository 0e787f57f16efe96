package main

// head is the WebAssembly module that every job runs. It returns the first headSize bytes of its
// input.
const head = "\x00asm\x01\x00\x00\x00" +
	"\x01\x0c\x02\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e" + // types: (i32) i32, (i32, i32) i64
	"\x03\x03\x02\x00\x01" + // functions: one of each type
	"\x05\x04\x01\x01\x01\x01" + // memory of one page
	"\x07\x26\x03\x06memory\x02\x00\x0cshardy_alloc\x00\x00\x0ashardy_run\x00\x01" +
	"\x0a\x13\x02\x05\x00\x41\x80\x08\x0b" + // shardy_alloc returns 1024
	"\x0b\x00\x20\x00\xad\x42\x20\x86\x42\x20\x84\x0b" // shardy_run returns ptr<<32 | 32

const (
	headSize = 32
	headFuel = 11 // fuel used by one run, on every machine
)
