// Package trie implements a persistent sparse Merkle trie, a map from hashed keys to values whose
// root hash commits to its entire content.
//
// The root depends only on the content, not on the order of updates. An update leaves the old
// version unchanged, so speculative execution, rollback and snapshots only copy a pointer. The
// presence or absence of any key can be proved. The trie is held in memory. Keys must be hashes
// (see Key), so that an attacker cannot choose the depth of a leaf.
//
// The hash of a leaf is the SHA-256 of 0x00, its key and the SHA-256 of its value. The hash of an
// inner node is the SHA-256 of 0x01 and the hashes of its two children. The hash of an empty child,
// and the root of an empty trie, is 32 zero bytes. A leaf is stored at the smallest depth at which
// no other key shares its prefix.
package trie

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"sort"
)

// Hash is a SHA-256 digest.
type Hash = [sha256.Size]byte

// Key returns the trie key for a named entry of the given kind: the SHA-256 of kind, a zero byte
// and name. kind must not contain a zero byte.
func Key(kind string, name []byte) Hash {
	h := sha256.New()
	h.Write([]byte(kind))
	h.Write([]byte{0})
	h.Write(name)
	return Hash(h.Sum(nil))
}

// Trie is one immutable version of the map and is safe for concurrent use. The zero Trie is empty.
type Trie struct {
	root *node
	size int
}

// Change sets the value of a key. An empty value deletes the key.
type Change struct {
	Key   Hash
	Value []byte // retained by the trie; must not be modified afterwards
}

// Root returns the root hash.
func (t Trie) Root() Hash { return t.root.sum() }

// Len returns the number of keys.
func (t Trie) Len() int { return t.size }

// Get returns the value of key, or nil. The caller must not modify it.
func (t Trie) Get(key Hash) []byte {
	n := t.root
	for depth := 0; n != nil && !n.leaf(); depth++ {
		n, _ = n.step(&key, depth)
	}
	if n == nil || n.key != key {
		return nil
	}
	return n.value
}

// Update returns a new trie with the changes applied. If a key is changed more than once, the last
// change wins.
func (t Trie) Update(changes []Change) Trie {
	sorted := slices.Clone(changes)
	slices.SortStableFunc(sorted, func(a, b Change) int { return bytes.Compare(a.Key[:], b.Key[:]) })
	kept := sorted[:0]
	for _, c := range sorted {
		if n := len(kept); n > 0 && kept[n-1].Key == c.Key {
			kept[n-1] = c
			continue
		}
		kept = append(kept, c)
	}
	u := updater{size: t.size}
	return Trie{root: u.update(t.root, kept, 0), size: u.size}
}

// All yields keys and values in key order, starting at from.
func (t Trie) All(from Hash) func(yield func(Hash, []byte) bool) {
	return func(yield func(Hash, []byte) bool) { t.root.walk(&from, 0, true, yield) }
}

// node is an immutable trie node. A node without children is a leaf.
type node struct {
	hash        Hash
	left, right *node
	key         Hash
	value       []byte // never empty in a leaf
}

func (n *node) leaf() bool { return n.left == nil && n.right == nil }

func (n *node) sum() Hash {
	if n == nil {
		return Hash{}
	}
	return n.hash
}

// bit returns the bit of key that selects the child at depth: 0 for left, 1 for right.
func bit(key *Hash, depth int) byte { return key[depth>>3] >> (7 - depth&7) & 1 }

// step returns the child on the key's path and its sibling.
func (n *node) step(key *Hash, depth int) (on, off *node) {
	if bit(key, depth) == 0 {
		return n.left, n.right
	}
	return n.right, n.left
}

// walk yields the leaves whose keys are at least from. edge is true if n is on the path to from.
func (n *node) walk(from *Hash, depth int, edge bool, yield func(Hash, []byte) bool) bool {
	switch {
	case n == nil:
		return true
	case n.leaf():
		return edge && bytes.Compare(n.key[:], from[:]) < 0 || yield(n.key, n.value)
	}
	right := edge && bit(from, depth) == 1
	if !right && !n.left.walk(from, depth+1, edge, yield) {
		return false
	}
	return n.right.walk(from, depth+1, right, yield)
}

func newLeaf(c Change) *node {
	return &node{key: c.Key, value: c.Value, hash: leafHash(&c.Key, sha256.Sum256(c.Value))}
}

func leafHash(key *Hash, value Hash) Hash {
	var b [1 + 2*sha256.Size]byte
	copy(b[1:], key[:])
	copy(b[1+sha256.Size:], value[:])
	return sha256.Sum256(b[:])
}

func innerHash(left, right *Hash) Hash {
	var b [1 + 2*sha256.Size]byte
	b[0] = 1
	copy(b[1:], left[:])
	copy(b[1+sha256.Size:], right[:])
	return sha256.Sum256(b[:])
}

// updater applies changes and tracks the number of keys.
type updater struct{ size int }

// update returns the subtree n with the changes applied. The changes must be sorted, have distinct
// keys and belong below n.
func (u *updater) update(n *node, changes []Change, depth int) *node {
	if len(changes) == 0 {
		return n
	}
	if n != nil && n.leaf() {
		changes = u.reinsertLeaf(n, changes)
		n = nil
	}
	if n == nil {
		if only, ok := soleInsertion(changes); ok {
			return u.insertLeaf(only)
		}
	}
	cut := sort.Search(len(changes), func(i int) bool { return bit(&changes[i].Key, depth) == 1 })
	var left, right *node
	if n != nil {
		left, right = n.left, n.right
	}
	return join(u.update(left, changes[:cut], depth+1), u.update(right, changes[cut:], depth+1))
}

// reinsertLeaf returns changes with an insertion of leaf n added, unless a change already replaces
// or deletes its key. It decrements u.size, because insertLeaf counts the key again if it remains.
func (u *updater) reinsertLeaf(n *node, changes []Change) []Change {
	u.size--
	i, found := slices.BinarySearchFunc(changes, n.key, func(c Change, k Hash) int { return bytes.Compare(c.Key[:], k[:]) })
	if found {
		return changes
	}
	return slices.Insert(slices.Clone(changes), i, Change{n.key, n.value})
}

// soleInsertion returns the only change that is not a deletion, or nil if there is none. ok is
// false if there are several.
func soleInsertion(changes []Change) (only *Change, ok bool) {
	for i := range changes {
		if len(changes[i].Value) == 0 {
			continue
		}
		if only != nil {
			return nil, false
		}
		only = &changes[i]
	}
	return only, true
}

func (u *updater) insertLeaf(c *Change) *node {
	if c == nil {
		return nil
	}
	u.size++
	return newLeaf(*c)
}

// join returns the parent of two subtrees. A leaf without a sibling takes the parent's position.
func join(left, right *node) *node {
	switch {
	case left == nil && right == nil:
		return nil
	case left == nil && right.leaf():
		return right
	case right == nil && left.leaf():
		return left
	}
	l, r := left.sum(), right.sum()
	return &node{left: left, right: right, hash: innerHash(&l, &r)}
}
