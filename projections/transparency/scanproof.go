package transparency

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/events"
)

// ProveWithoutTiles returns the inclusion proofs of records, for a log that has no stored tree. The records must be in the
// order of the log. It hashes Shardy's streams twice, and checks the proofs against the checkpoint.
func ProveWithoutTiles(ctx context.Context, log Log, c Checkpoint, records []events.Record) ([]Proof, error) {
	log = ownLog{log}
	var indexes []int64
	err := eachPiece(ctx, log, c.Size, func(p piece) {
		if len(indexes) < len(records) && !p.dropped && p.record.Pos == records[len(indexes)].Pos {
			indexes = append(indexes, p.index)
		}
	})
	if err != nil {
		return nil, err
	}
	if len(indexes) < len(records) {
		return nil, fmt.Errorf("%w: %s follows the %d signed leaves", ErrBeyond, recordName(&records[len(indexes)]), c.Size)
	}
	// The first round only learns which hashes the proofs need.
	hashes := neededHashes{}
	if _, err := hashes.prove(c.Size, indexes); err != nil {
		return nil, err
	}
	if err := hashes.compute(ctx, log, c.Size); err != nil {
		return nil, err
	}
	proofs, err := hashes.prove(c.Size, indexes)
	for i, p := range proofs {
		if CheckInclusion(c, LeafHash(records[i]), p) != nil {
			return nil, fmt.Errorf("%w: the events do not have the root of the checkpoint", ErrHistory)
		}
	}
	return proofs, err
}

// eachPiece passes the pieces of a log's first leaves to each.
func eachPiece(ctx context.Context, log Log, size int64, each func(piece)) error {
	err := new(counter).scan(ctx, log, 0, func(p piece) error {
		if p.end() > size {
			return errStopScan
		}
		each(p)
		return nil
	})
	if errors.Is(err, errStopScan) {
		return nil
	}
	return err
}

// neededHashes has the hashes that were asked for, by their tlog.StoredHashIndex. They are zero until they are computed.
type neededHashes map[int64]tlog.Hash

// ReadHashes implements tlog.HashReader.
func (n neededHashes) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	hashes := make([]tlog.Hash, len(indexes))
	for i, index := range indexes {
		hashes[i] = n[index]
		n[index] = hashes[i]
	}
	return hashes, nil
}

func (n neededHashes) prove(size int64, indexes []int64) (proofs []Proof, _ error) {
	for _, index := range indexes {
		p, err := InclusionProof(size, index, n)
		if err != nil {
			return nil, err
		}
		proofs = append(proofs, p)
	}
	return proofs, nil
}

func (n neededHashes) compute(ctx context.Context, log Log, size int64) error {
	var left [maxProofHashes]tlog.Hash // for each height, the latest subtree that waits for its right sibling
	return eachPiece(ctx, log, size, func(p piece) {
		hash := p.Hash
		for height := p.Height; ; height++ {
			number := p.index >> height
			index := tlog.StoredHashIndex(height, number)
			if _, needed := n[index]; needed {
				n[index] = hash
			}
			if number%2 == 0 {
				left[height] = hash
				return
			}
			hash = tlog.NodeHash(left[height], hash)
		}
	})
}
