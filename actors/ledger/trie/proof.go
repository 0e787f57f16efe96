package trie

import (
	"crypto/sha256"
	"errors"
	"slices"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// ErrProof is returned for a proof that is malformed or does not hash to the root.
var ErrProof = errors.New("proof does not match the state root")

// maxDepth is the maximum depth of a leaf.
const maxDepth = 8 * sha256.Size

// Prove returns a Merkle proof of the value stored under key, or of its absence.
func (t Trie) Prove(key Hash) *ledgerv1.TrieProof {
	p := &ledgerv1.TrieProof{Key: key[:]}
	n := t.root
	for depth := 0; n != nil && !n.leaf(); depth++ {
		var off *node
		n, off = n.step(&key, depth)
		if off == nil {
			p.Siblings = append(p.Siblings, nil)
			continue
		}
		p.Siblings = append(p.Siblings, off.hash[:])
	}
	switch {
	case n == nil:
	case n.key == key:
		p.Value = n.value
	default:
		value := sha256.Sum256(n.value)
		p.OtherKey, p.OtherValueHash = n.key[:], value[:]
	}
	return p
}

// Verify checks p against root and returns the value under p's key, or nil if p proves that the key
// is absent.
func Verify(root Hash, p *ledgerv1.TrieProof) (value []byte, err error) {
	if len(p.GetKey()) != sha256.Size || len(p.Siblings) > maxDepth {
		return nil, ErrProof
	}
	key := Hash(p.Key)
	h, err := terminalHash(&key, p)
	if err != nil {
		return nil, err
	}
	for depth, s := range slices.Backward(p.Siblings) {
		var sibling Hash
		switch len(s) {
		case 0:
		case sha256.Size:
			sibling = Hash(s)
		default:
			return nil, ErrProof
		}
		if bit(&key, depth) == 0 {
			h = innerHash(&h, &sibling)
		} else {
			h = innerHash(&sibling, &h)
		}
	}
	if h != root {
		return nil, ErrProof
	}
	return p.Value, nil
}

// terminalHash returns the hash of the node at the end of the proof's path: the key's own leaf,
// another key's leaf, or an empty subtree.
func terminalHash(key *Hash, p *ledgerv1.TrieProof) (Hash, error) {
	switch {
	case len(p.Value) > 0:
		if len(p.OtherKey) != 0 || len(p.OtherValueHash) != 0 {
			return Hash{}, ErrProof
		}
		return leafHash(key, sha256.Sum256(p.Value)), nil
	case len(p.OtherKey) == 0 && len(p.OtherValueHash) == 0:
		return Hash{}, nil
	case len(p.OtherKey) != sha256.Size || len(p.OtherValueHash) != sha256.Size:
		return Hash{}, ErrProof
	}
	other := Hash(p.OtherKey)
	if other == *key {
		return Hash{}, ErrProof
	}
	for depth := range p.Siblings {
		if bit(key, depth) != bit(&other, depth) {
			return Hash{}, ErrProof // The other leaf is not on this path.
		}
	}
	return leafHash(&other, Hash(p.OtherValueHash)), nil
}
