package transparency

import (
	"fmt"
	"math/bits"
	"slices"

	"golang.org/x/mod/sumdb/tlog"
)

// A Frontier is the smallest state from which a Merkle tree can be extended and its root computed. It has
// at most 61 hashes. The zero value is the empty tree.
type Frontier struct {
	Size   int64       `json:"size"`
	Hashes []tlog.Hash `json:"hashes"` // the roots of the complete subtrees, largest first
}

// Validate returns an error unless the number of hashes fits the size.
func (f Frontier) Validate() error {
	if f.Size < 0 || f.Size > MaxSize || bits.OnesCount64(uint64(f.Size)) != len(f.Hashes) {
		return fmt.Errorf("a tree of %d leaves cannot have %d complete subtrees", f.Size, len(f.Hashes))
	}
	return nil
}

// Clone returns a copy that Add does not affect.
func (f Frontier) Clone() Frontier { return Frontier{f.Size, slices.Clone(f.Hashes)} }

// Add appends a leaf, given its hash.
func (f *Frontier) Add(leaf tlog.Hash) {
	for n := f.Size; n&1 == 1; n >>= 1 {
		last := len(f.Hashes) - 1
		leaf, f.Hashes = tlog.NodeHash(f.Hashes[last], leaf), f.Hashes[:last]
	}
	f.Size, f.Hashes = f.Size+1, append(f.Hashes, leaf)
}

// Root returns the tree's root hash.
func (f Frontier) Root() tlog.Hash {
	if len(f.Hashes) == 0 {
		return new(edge).root()
	}
	last := len(f.Hashes) - 1
	root := f.Hashes[last]
	for _, left := range slices.Backward(f.Hashes[:last]) {
		root = tlog.NodeHash(left, root)
	}
	return root
}
