package audit

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// TreeProver is a [Prover] that uses the log's Merkle tree. If the records are newer than the
// latest checkpoint, a tree that has the server's key signs a new one, and a read-only tree returns
// transparency.ErrBeyond.
type TreeProver struct {
	Tree *transparency.Tree
	Key  ed25519.PublicKey // the server's public key
	// Await blocks until the tree contains all records up to pos. If it is nil, Prove does not
	// wait.
	Await func(ctx context.Context, pos events.Position) error
}

// Prove returns inclusion proofs for the records against the latest checkpoint.
func (p TreeProver) Prove(ctx context.Context, records []events.Record) (Anchor, error) {
	if len(records) == 0 {
		return Anchor{}, errors.New("no records to prove")
	}
	last := records[len(records)-1].Pos
	if p.Await != nil {
		if err := p.Await(ctx, last); err != nil {
			return Anchor{}, err
		}
	}
	if err := p.cover(ctx, last); err != nil {
		return Anchor{}, err
	}
	a := Anchor{Key: p.Key}
	var err error
	if a.Checkpoint, err = p.Tree.Latest(); err != nil {
		return Anchor{}, err
	}
	c, err := transparency.OpenCheckpoint(a.Checkpoint, p.Key)
	if err != nil {
		return Anchor{}, err
	}
	for i := range records {
		r := &records[i]
		index, err := p.Tree.IndexOf(ctx, r.Pos)
		if err != nil {
			return Anchor{}, fmt.Errorf("%s revision %d: %w", r.Stream, r.Rev, err)
		}
		proof, err := p.Tree.ProveAt(ctx, index, c.Size)
		if err != nil {
			return Anchor{}, fmt.Errorf("%s revision %d: %w", r.Stream, r.Rev, err)
		}
		if err := transparency.CheckInclusion(c, transparency.LeafHash(*r), proof); err != nil {
			return Anchor{}, fmt.Errorf("%s revision %d differs from the signed record: %w", r.Stream, r.Rev, err)
		}
		a.Proofs = append(a.Proofs, proof)
	}
	return a, nil
}

// cover ensures that the latest checkpoint covers pos, signing a new one if necessary.
func (p TreeProver) cover(ctx context.Context, pos events.Position) error {
	_, err := p.Tree.IndexOf(ctx, pos)
	if !errors.Is(err, transparency.ErrBeyond) && !errors.Is(err, transparency.ErrNone) {
		return err
	}
	if _, serr := p.Tree.Sign(ctx); serr != nil && !errors.Is(serr, transparency.ErrReadOnly) {
		return serr
	}
	_, err = p.Tree.IndexOf(ctx, pos)
	return err
}
