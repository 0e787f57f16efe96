package client

import (
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/events/manifest"
)

// A Chunk is the input of one job.
type Chunk struct {
	// Size is the size of the content in bytes, or a close upper bound. The client uses it to limit its
	// memory. An orchestrator accepts chunks of up to 16 MiB.
	Size int
	// Origin optionally names the file or the lines that the chunk was made from, for reports of failed
	// chunks. Only its last 512 bytes are kept, and control characters are replaced.
	Origin string
	// Read returns the content, which must not change afterwards. It is called at most once, possibly
	// after later chunks were yielded and concurrently with their Read. An iterator that fails yields a
	// last chunk whose Read returns the error.
	Read func() ([]byte, error)
}

// Chunks yields a chunk for each of the inputs.
func Chunks[T ~string | ~[]byte](inputs []T) iter.Seq[Chunk] {
	return func(yield func(Chunk) bool) {
		for _, in := range inputs {
			if !yield(Chunk{Size: len(in), Read: func() ([]byte, error) { return []byte(in), nil }}) {
				return
			}
		}
	}
}

// cleanOrigin returns an origin that the API accepts, so that an unusual file name cannot fail a
// pipeline. It keeps the end of a long one, which has the file's name or the line numbers.
func cleanOrigin(origin string) string {
	origin = strings.Map(func(r rune) rune { // Map also replaces invalid UTF-8.
		if unicode.IsControl(r) {
			return utf8.RuneError
		}
		return r
	}, origin)
	if len(origin) <= manifest.MaxOrigin {
		return origin
	}
	const ellipsis = "..."
	return ellipsis + strings.ToValidUTF8(origin[len(origin)-manifest.MaxOrigin+len(ellipsis):], "")
}
