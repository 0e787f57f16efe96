package transparency

import (
	"crypto/ed25519"
	"errors"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
)

// maxProofHashes is the maximum length of a proof: one hash per level of the largest tree, plus
// one.
const maxProofHashes = 64

var (
	// ErrProof is returned for a proof that fails verification.
	ErrProof = errors.New("invalid proof")
	// ErrBeyond is returned for an index or size beyond the end of the tree.
	ErrBeyond = errors.New("beyond the end of the tree")
)

// A Proof shows that a leaf is included in a tree.
type Proof struct {
	Index  int64       // index of the leaf
	Size   int64       // size of the tree
	Hashes []tlog.Hash // audit path (RFC 6962, section 2.1.1), the leaf's sibling first
}

// A Consistency proof shows that one tree is a prefix of another.
type Consistency struct {
	From, To int64       // sizes of the two trees
	Hashes   []tlog.Hash // see RFC 6962, section 2.1.2
}

// InclusionProof returns the proof for the leaf at index in the tree of the given size.
func InclusionProof(size, index int64, r tlog.HashReader) (Proof, error) {
	if index < 0 || index >= size || size > MaxSize {
		return Proof{}, fmt.Errorf("%w: leaf %d of %d is out of range", ErrBeyond, index, size)
	}
	p, err := tlog.ProveRecord(size, index, r)
	if err != nil {
		return Proof{}, err
	}
	return Proof{Index: index, Size: size, Hashes: p}, nil
}

// ConsistencyProof returns the proof that the tree of size from is a prefix of the tree of size to.
func ConsistencyProof(from, to int64, r tlog.HashReader) (Consistency, error) {
	if from < 0 || from > to || to > MaxSize {
		return Consistency{}, fmt.Errorf("%w: invalid range from %d to %d leaves", ErrBeyond, from, to)
	}
	c := Consistency{From: from, To: to}
	if from == 0 { // the empty tree is a prefix of every tree
		return c, nil
	}
	p, err := tlog.ProveTree(to, from, r)
	c.Hashes = p
	return c, err
}

// CheckInclusion verifies that the leaf with the given hash is at p.Index in the tree of checkpoint
// c.
func CheckInclusion(c Checkpoint, leaf tlog.Hash, p Proof) error {
	switch {
	case p.Size != c.Size:
		return fmt.Errorf("%w: it is for %d leaves, but the checkpoint has %d", ErrProof, p.Size, c.Size)
	case p.Index < 0 || p.Index >= p.Size || p.Size > MaxSize:
		return fmt.Errorf("%w: leaf %d of %d is out of range", ErrProof, p.Index, p.Size)
	case len(p.Hashes) > maxProofHashes:
		return fmt.Errorf("%w: too many hashes (%d)", ErrProof, len(p.Hashes))
	}
	if err := tlog.CheckRecord(p.Hashes, p.Size, c.Root, p.Index, leaf); err != nil {
		return fmt.Errorf("%w: %w", ErrProof, err)
	}
	return nil
}

// CheckConsistency verifies that the earlier checkpoint's tree is a prefix of the later one's.
func CheckConsistency(earlier, later Checkpoint, p Consistency) error {
	switch {
	case p.From != earlier.Size || p.To != later.Size:
		return fmt.Errorf("%w: it is for %d to %d leaves, but the checkpoints have %d and %d", ErrProof, p.From, p.To, earlier.Size, later.Size)
	case p.From < 0 || p.From > p.To || p.To > MaxSize:
		return fmt.Errorf("%w: invalid range from %d to %d leaves", ErrProof, p.From, p.To)
	case len(p.Hashes) > maxProofHashes:
		return fmt.Errorf("%w: too many hashes (%d)", ErrProof, len(p.Hashes))
	case p.From == 0:
		if len(p.Hashes) > 0 || earlier.Root != emptyRoot {
			return fmt.Errorf("%w: an empty tree must have the empty root and no proof hashes", ErrProof)
		}
		return nil
	}
	if err := tlog.CheckTree(p.Hashes, p.To, later.Root, p.From, earlier.Root); err != nil {
		return fmt.Errorf("%w: %w", ErrProof, err)
	}
	return nil
}

// VerifyInclusion verifies that r is in the log, trusting only the server's key. It checks the
// checkpoint's signature and the proof from r to the checkpoint's root.
func VerifyInclusion(signed []byte, server ed25519.PublicKey, r events.Record, p Proof) error {
	c, err := OpenCheckpoint(signed, server)
	if err != nil {
		return err
	}
	return CheckInclusion(c, LeafHash(r), p)
}
