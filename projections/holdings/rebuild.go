package holdings

import (
	"context"
	"crypto/sha256"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has what an index needs to be rebuilt from a log that lacks its first deletions.
//
// Modules and some deleted work stay in such a log, but the facts that have erased their content do not. The index
// therefore looks in the store when it reaches the latest drop, and forgets what is gone. It cannot forget a blob when
// its last holder is deleted, because a dropped job may have held it until other work took it up.

// beginRebuild notes whether deletions are missing from the log. The index must be empty.
func (x *Index) beginRebuild(ctx context.Context, s state) error {
	base, err := logread.Horizon(ctx, x.log)
	if err == nil && base.GetDroppedDeletions() > 0 {
		s.changeProgress(func(p *progress) {
			p.latestDrop = base.Number
			p.inDropped = true
		})
	}
	return err
}

// endRebuild forgets the erased blobs if a fact announces the latest drop. It can be repeated after an error.
func (x *Index) endRebuild(ctx context.Context, s state, r *events.Record, fact events.Fact) error {
	if _, moved := fact.(*eventv1.HorizonMoved); !moved {
		return nil
	}
	if latest := s.progress().latestDrop; latest == 0 || r.Rev+1 < latest {
		return nil
	}
	// The order matters: each step can leave blobs unheld for the next.
	steps := []struct {
		prefix string
		sumOf  func(e entry) string // returns "" for a row whose blob is needed
	}{
		{prefix: unneededRows, sumOf: s.unneededSum},
		{prefix: blobRows, sumOf: s.unreferencedSum},
		{prefix: unheldRows, sumOf: func(e entry) string { return s.unheldSum(e.key) }},
	}
	for _, step := range steps {
		for page := range s.pages(step.prefix) {
			if err := x.forgetAbsent(ctx, s, step.prefix, page, step.sumOf); err != nil {
				return err
			}
		}
	}
	s.changeProgress(func(p *progress) { p.latestDrop = 0 })
	return nil
}

// unneededSum returns the blob that one of the unneededRows names.
func (s state) unneededSum(e entry) string {
	_, sum := s.cut(e.key, events.EntityIDLen)
	return sum
}

// unreferencedSum returns the blob that one of the blobRows describes, if it may be a module without references. A
// module that no remaining event uses is not unheld.
func (s state) unreferencedSum(e entry) string {
	if len(e.key) != sha256.Size || e.key == emptySum {
		return ""
	}
	var b blob
	s.Fail(decode(e.value, &b))
	if b.refs > 0 || b.unheld && len(b.sources) == 0 {
		return ""
	}
	return e.key
}

// forgetAbsent forgets the blobs of some rows that the store does not have.
func (x *Index) forgetAbsent(ctx context.Context, s state, prefix string, page []entry, sumOf func(entry) string) error {
	var keys []string
	var sums [][32]byte
	for _, e := range page {
		if sum := sumOf(e); sum != "" {
			keys = append(keys, e.key)
			sums = append(sums, array(sum))
		}
	}
	absent, err := projections.Absent(ctx, sums, func(ctx context.Context, sum [32]byte) error {
		_, err := x.store.Size(ctx, sum)
		return err
	})
	for i, sum := range sums {
		switch {
		case !absent.Has(sum):
		case prefix == unneededRows:
			s.Delete(unneededRows + keys[i])
			s.changeBlob(use{sum: string(sum[:])}, (*blob).unref)
		default:
			s.forget(string(sum[:]))
		}
	}
	return err
}
