// Package examples holds the example programs that ship with Shardy: their C sources, the compiled
// modules with a lock file of their hashes, and the Go code that splits work into chunks and
// assembles the outputs.
//
// The modules here are the unmodified compiler output. A deployment runs the rewritten form that
// module validation produces. The data set is the first 2,000 test images of Fashion-MNIST.
//
// A kernel is identified by the hash of its source text, so any edit to a file in the kernels
// directory, even to a comment, creates a different module.
package examples

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrOutput reports that a program's outputs have the wrong number, size or content.
var ErrOutput = errors.New("examples: malformed output")

//go:embed wasm/*.wasm
var modules embed.FS

//go:embed modules.lock
var moduleLock string

//go:embed outputs.lock
var outputLock string

// Program is a workload for one module. Its chunks are independent, and chunk i produces output i.
type Program interface {
	// Module returns the name of the module to run. The function [Module] returns its code.
	Module() string
	// Chunks splits the work into inputs. The caller owns the returned slices.
	Chunks() [][]byte
	// OutputSizes returns the exact size of each output in bytes.
	OutputSizes() []int
	// Fuel returns a fuel limit of about three times the cost of a chunk.
	Fuel() uint64
	// Assemble combines the outputs of all chunks, given in order. Its errors wrap ErrOutput.
	Assemble(outputs [][]byte) ([]byte, error)
	// Describe returns a one-line summary of an assembled output.
	Describe(assembled []byte) (string, error)
}

// Names returns the names of the WebAssembly modules, in display order.
func Names() []string { return []string{"raytrace", "cnn8", "primes", "mc", "xf", "matmul8"} }

// Kernels returns the names of the GPU kernels.
func Kernels() []string { return []string{"cnn8-card"} }

// Module returns the named WebAssembly module or kernel, unmodified, or nil if the name is unknown.
func Module(name string) []byte {
	b, err := modules.ReadFile("wasm/" + name + ".wasm")
	if err != nil {
		b, err = kernels.ReadFile("kernels/" + strings.TrimSuffix(name, "-card") + ".wgsl")
	}
	if err != nil {
		return nil
	}
	return b
}

// File returns the file name for the named module or kernel.
func File(name string) string {
	if slices.Contains(Kernels(), name) {
		return name + ".wgsl"
	}
	return name + ".wasm"
}

// New returns the program for the named module, or nil if the name is unknown. If quick is set, the
// program does much less work, except for the two CNN programs, which have only one size.
func New(module string, quick bool) Program {
	switch module {
	case "raytrace":
		return NewPicture(quick)
	case "cnn8":
		return NewCNN(quick)
	case "cnn8-card":
		return Card{NewCNN(quick)}
	case "primes":
		return NewPrimes(quick)
	case "mc":
		return NewMonteCarlo(quick)
	case "xf":
		return NewTransformer(quick)
	case "matmul8":
		return NewMatMul(quick)
	}
	return nil
}

// Reference returns the expected SHA-256 of the assembled output of New(module, quick), as recorded
// in outputs.lock.
func Reference(module string, quick bool) ([32]byte, error) {
	return lockedHash(outputLock, outputKey(module, quick))
}

func outputKey(module string, quick bool) string {
	module = strings.TrimSuffix(module, "-card") // A kernel has the same output as the corresponding module.
	if quick {
		return module + "/quick"
	}
	return module + "/default"
}

// lockedHash returns the hash for name from a lock file in the format of sha256sum.
func lockedHash(lock, name string) (sum [32]byte, err error) {
	for line := range strings.Lines(lock) {
		digits, key, _ := strings.Cut(strings.TrimSpace(line), "  ")
		if key != name {
			continue
		}
		if n, err := hex.Decode(sum[:], []byte(digits)); err != nil || n != len(sum) {
			return sum, fmt.Errorf("lock entry %s: bad hash", name)
		}
		return sum, nil
	}
	return sum, fmt.Errorf("no lock entry %s", name)
}

// join checks the number and sizes of the outputs and concatenates them.
func join(p Program, outputs [][]byte) ([]byte, error) {
	sizes := p.OutputSizes()
	if len(outputs) != len(sizes) {
		return nil, fmt.Errorf("%w: %d outputs, want %d", ErrOutput, len(outputs), len(sizes))
	}
	var all []byte
	for i, out := range outputs {
		if len(out) != sizes[i] {
			return nil, fmt.Errorf("%w: output %d has %d bytes, want %d", ErrOutput, i, len(out), sizes[i])
		}
		all = append(all, out...)
	}
	return all, nil
}

// repeated returns a slice of n copies of size.
func repeated(size, n int) []int {
	sizes := make([]int, n)
	for i := range sizes {
		sizes[i] = size
	}
	return sizes
}

// Digest returns the SHA-256 of an assembled output, for comparison with Reference.
func Digest(assembled []byte) [32]byte { return sha256.Sum256(assembled) }
