package audit

import (
	"context"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxEvidencePasses limits how often the evidence is verified again because of a deletion that ran meanwhile.
const maxEvidencePasses = 3

// verifyEvidenceOfKept is verifyEvidence for a log with deletions. Content that is erased during
// the pass looks missing, so a pass with findings is repeated if more content has been deleted.
func verifyEvidenceOfKept(ctx context.Context, log Log, opts Options, found *findings) (sum Evidence, err error) {
	var last findings
	for pass := range maxEvidencePasses {
		var erased projections.Erasures
		if opts.Blobs != nil {
			if erased, err = projections.ReadErasures(ctx, log, unlimited{opts.Blobs}); err != nil {
				return sum, err
			}
		}
		if pass > 0 && !hasNew(erased, opts.erased) {
			break
		}
		opts.erased, last = erased, findings{max: opts.MaxFound}
		if sum, err = verifyEvidence(ctx, log, opts, &last); err != nil || last.count == 0 {
			break
		}
	}
	found.merge(last)
	return sum, err
}

// excuseErased forgets the lost blobs that were erased during the pass, which must have ended, and counts them. While
// work runs in segments, every pass may have some.
func (c *checkedBlobs) excuseErased(ctx context.Context, log Log, blobs Blobs) (n uint64, err error) {
	if len(c.lost) == 0 {
		return 0, nil
	}
	erased, err := projections.ReadErasures(ctx, log, unlimited{blobs})
	for sum := range c.lost {
		if erased[sum] != nil {
			delete(c.lost, sum)
			n++
		}
	}
	return n, err
}

func hasNew(now, before projections.Erasures) bool {
	for sum := range now {
		if before[sum] == nil {
			return true
		}
	}
	return false
}

// unlimited adapts Blobs to projections.BlobReader.
type unlimited struct{ Blobs }

func (b unlimited) Get(ctx context.Context, sum [32]byte, _ int64) ([]byte, error) {
	return b.Blobs.Get(ctx, sum)
}

// deleted returns the record of the deletion of the job's content, or nil.
func (c *Case) deleted() *eventv1.ContentDeleted {
	for _, i := range c.streams[jobPrefix+c.Job] {
		if r := c.records[i]; r.Type == typeContentDeleted {
			fact, _ := events.Decode(r) // The replay reports a malformed record.
			deleted, _ := fact.(*eventv1.ContentDeleted)
			return deleted
		}
	}
	return nil
}
