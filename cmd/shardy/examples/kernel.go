package examples

import "embed"

//go:embed kernels/*.wgsl
var kernels embed.FS

// Card is the CNN program as a GPU kernel. For the same images it produces the same scores.
type Card struct{ CNN }

// Module returns the name of the kernel to run.
func (Card) Module() string { return "cnn8-card" }

// Chunks returns the chunks of the CNN program without their eight-byte header of lengths, because
// a kernel's buffers have fixed lengths.
func (c Card) Chunks() [][]byte {
	chunks := c.CNN.Chunks()
	for i := range chunks {
		chunks[i] = chunks[i][8:]
	}
	return chunks
}

// Fuel returns a limit that covers the kernel's cost, which is determined by its source text.
func (Card) Fuel() uint64 { return 700_000_000 }
