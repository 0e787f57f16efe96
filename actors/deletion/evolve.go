package deletion

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Evolve applies a fact to the state. It returns an error for facts of other entity types, and for
// malformed lists.
func Evolve(s State, fact events.Fact) (State, error) {
	switch f := fact.(type) {
	case *eventv1.DeletionRequested:
		s.Phase = Queued
		s.Request = f
	case *eventv1.DeletionStarted:
		s.Phase = max(s.Phase, Running)
		s.Node = f.Node
	case *eventv1.ErasureAnnounced:
		return s.announced(f)
	case *eventv1.ErasureAcknowledged:
		s.Acknowledged = append(slices.Clip(s.Acknowledged), f.Node)
	case *eventv1.ErasureDecided:
		return s.decided(f)
	case *eventv1.ErasureCompleted:
		s.Phase = Running
		s.Sums = nil
		s.Acknowledged = nil
		s.incomplete = s.incomplete || f.Incomplete
	case *eventv1.DeletionFinished:
		s.Phase = Finished
		s.Outcome = f
	default:
		return s, fmt.Errorf("deletion %s: %w: %s", s.ID, actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return s, nil
}

func (s State) announced(f *eventv1.ErasureAnnounced) (State, error) {
	if len(f.Sha256) > MaxBatch || len(s.Sums)+len(f.Sha256) > MaxRound {
		return s, fmt.Errorf("%w: a batch of %d hashes after %d others", ErrInvalid, len(f.Sha256), len(s.Sums))
	}
	sums := slices.Grow(slices.Clip(s.Sums), len(f.Sha256))
	for _, sum := range f.Sha256 {
		if len(sum) != sha256.Size {
			return s, fmt.Errorf("%w: a hash of %d bytes", ErrInvalid, len(sum))
		}
		sums = append(sums, [32]byte(sum))
	}
	if s.Phase != Announcing {
		s.Round++
	}
	s.Phase = Announcing
	s.Sums = sums
	if f.Last {
		s.Phase = Announced
	}
	return s, nil
}

func (s State) decided(f *eventv1.ErasureDecided) (State, error) {
	erased := make([][32]byte, 0, len(s.Sums))
	spared := f.Spared
	for i, sum := range s.Sums {
		if len(spared) > 0 && spared[0] == uint32(i) {
			spared = spared[1:]
			continue
		}
		erased = append(erased, sum)
	}
	if len(spared) > 0 {
		return s, fmt.Errorf("%w: the spared index %d is out of order or range", ErrInvalid, spared[0])
	}
	s.Phase = Erasing
	s.Sums = erased
	s.ErasedBlobs += uint64(len(erased))
	s.ErasedBytes += f.ErasedBytes
	if blobsIn(f.Totals) > blobsIn(s.counted) {
		s.counted = f.Totals
	}
	return s, nil
}

// blobsIn returns a number that falls if some blobs are missing from the totals, which may be nil.
func blobsIn(t *eventv1.DeletionTotals) uint64 { return t.GetReleasedBlobs() + t.GetKeptBlobs() }
