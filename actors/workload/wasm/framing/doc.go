// Package framing encodes the bytes that surround a chunk: the header with a task's command line, and the trailer of a
// segment.
//
// # The header
//
// Variables, arguments and files travel at the start of a chunk, so that tasks with different command lines can share
// one module. A header is a sequence of entries in any order, followed by a zero byte. The rest of the chunk is
// standard input.
//
//	NAME=VALUE 0             a variable
//	=a TEXT 0                an argument, which follows those of the module
//	=f PATH 0 SIZE CONTENT   a file in the working directory; SIZE has four bytes, little-endian
//
// Readers that know only variables refuse the other entries, because their names are empty. The WASI host, the Python
// runtime and the Python client implement the format too. The clients share testdata/vectors.json.
//
// # The trailer
//
// The input and the output of a segment are a body and a [Trailer]. A resumable module receives the shared data before
// the body, as usual. It stops at its first opportunity after [Trailer.Length] more fuel, and an output of the kind
// State is the next segment's input as it is. The trailer's 56 bytes count towards an output limit of 16 MiB or more.
//
// If an input does not end in a trailer, the module runs the whole chunk, returns the plain result, and uses as much
// fuel as the last trailer of any chain for that chunk states.
//
// # Pauses
//
// A resumable module pauses after every second or two of fuel, and more often at its start. A host may call
// [StartFunction] instead of shardy_run, and then [ContinueFunction] for as long as the result is [Paused]. That is all
// that shardy_run does, so the result is the same for every program. At a pause, the memory holds the whole state,
// including the fuel counter. Any instance of the module can continue from a copy of it.
//
// This package is not offered to other programs, and may change in any release.
package framing
