package transparency

import (
	"fmt"
	"math/bits"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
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
func (f *Frontier) Add(leaf tlog.Hash) { f.addSubtree(Subtree{Hash: leaf}) }

// AddRecord appends the leaf of a record, or the subtrees of a gap. After each of them it calls grown, unless that is
// nil. Its error matches events.ErrCorrupt.
func (f *Frontier) AddRecord(r *events.Record, grown func()) error {
	c := counter{next: f.Size}
	return c.count(r, LeafHash(*r), func(p piece) error {
		f.addSubtree(p.Subtree)
		if grown != nil {
			grown()
		}
		return nil
	})
}

func (f *Frontier) addSubtree(s Subtree) {
	root := s.Hash
	for n := f.Size >> s.Height; n&1 == 1; n >>= 1 {
		last := len(f.Hashes) - 1
		root = tlog.NodeHash(f.Hashes[last], root)
		f.Hashes = f.Hashes[:last]
	}
	f.Size += 1 << s.Height
	f.Hashes = append(f.Hashes, root)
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
