package projections

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// addDropped adds the blobs that dropped deletions have erased, as far as the remaining events refer to them.
//
// The lists of those deletions are gone. But they were complete before the horizon, so their blobs are absent from the
// store, and no work needed them there. Content that was lost after its last holder had given it up looks the same.
//
// A drop during the call does no harm, because it removes only work that has given up its content.
func (e Erasures) addDropped(ctx context.Context, log Reader, blobs BlobReader, horizon events.Position) error {
	u := &unneededContent{
		log: log, blobs: blobs, horizon: horizon,
		released: map[string]bool{}, finished: map[string]bool{}, sums: BlobSet{}, sources: map[[32]byte][][32]byte{},
	}
	for _, pass := range []func(context.Context) error{u.findReleases, u.addReferences, u.removeHeld} {
		if err := pass(ctx); err != nil {
			return err
		}
	}
	maps.DeleteFunc(u.sums, func(sum [32]byte, _ struct{}) bool { return e[sum] != nil })
	absent, err := Absent(ctx, slices.Collect(maps.Keys(u.sums)), func(ctx context.Context, sum [32]byte) error {
		return lookUp(ctx, blobs, sum)
	})
	if err != nil {
		return err
	}
	for module, sources := range u.sources {
		if e[module] == nil && !absent.Has(module) { // A module holds its source.
			for _, source := range sources {
				delete(absent, source)
			}
		}
	}
	unknown := new(eventv1.ContentDeleted)
	for sum := range absent {
		e[sum] = unknown
	}
	return nil
}

// lookUp returns the error of reading a blob. It reads only the size if the store can tell that.
func lookUp(ctx context.Context, blobs BlobReader, sum [32]byte) (err error) {
	if store, ok := blobs.(interface {
		Size(ctx context.Context, sum [32]byte) (int64, error)
	}); ok {
		_, err = store.Size(ctx, sum)
	} else {
		_, err = blobs.Get(ctx, sum, math.MaxInt64)
	}
	return err
}

// parallelLookups hides the latency of a remote log or bucket.
const parallelLookups = 32

// Absent returns the blobs for which lookUp fails with events.ErrNotFound. A corrupt blob is present. It calls lookUp
// concurrently.
func Absent(ctx context.Context, sums [][32]byte, lookUp func(context.Context, [32]byte) error) (BlobSet, error) {
	missing := make([]bool, len(sums))
	group, ctx := errgroup.WithContext(ctx)
	for first := range min(len(sums), parallelLookups) {
		group.Go(func() error {
			for i := first; i < len(sums); i += parallelLookups {
				err := lookUp(ctx, sums[i])
				missing[i] = errors.Is(err, events.ErrNotFound)
				if err != nil && !missing[i] && !errors.Is(err, events.ErrCorruptBlob) {
					return err
				}
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	absent := BlobSet{}
	for i, sum := range sums {
		if missing[i] {
			absent[sum] = struct{}{}
		}
	}
	return absent, nil
}

// unneededContent finds the blobs that events refer to although nothing needed them at the horizon, or has used them
// since. It MUST find all that package holdings does not hold. It also finds the few states that an ended segment holds
// for a short time. Its memory depends on deleted work and on segments, not on other retained work.
type unneededContent struct {
	log     Reader
	blobs   BlobReader
	horizon events.Position

	released map[string]bool // the IDs of the deleted jobs and pipelines, and of the segments that have ended
	finished map[string]bool // the IDs of the jobs and pipelines that need no states
	sums     BlobSet
	sources  map[[32]byte][][32]byte // by module
}

// each passes the matching facts up to a position to visit, with the type of their entity and the ID of their work.
func (u *unneededContent) each(
	ctx context.Context, upTo events.Position, f events.Filter, visit func(r *events.Record, entityType, id string) error,
) error {
	return scanOwn(ctx, u.log, 0, upTo, f, func(r events.Record) error {
		entityType, id, _ := strings.Cut(r.Stream, "-")
		if entityType == actors.AssignmentType {
			id, _, _ = strings.Cut(id, "-")
		}
		if err := visit(&r, entityType, id); !errors.Is(err, events.ErrUnknownType) {
			return err
		}
		return nil
	})
}

// findReleases finds the work that had given up its content or its states at the horizon.
func (u *unneededContent) findReleases(ctx context.Context) error {
	filter := events.Filter{Types: []string{
		"ContentDeleted", "JobSubmitted", "TaskVerified", "JobDeadLettered", "JobCancelled", "PipelineCompleted",
	}}
	atEnd := map[string]*eventv1.JobSpec{} // the open segments, and the open chains outside pipelines
	return u.each(ctx, u.horizon, filter, func(r *events.Record, _, id string) error {
		fact, err := events.Decode(*r)
		switch f := fact.(type) {
		case *eventv1.ContentDeleted:
			u.released[id] = true
		case *eventv1.PipelineCompleted:
			u.finished[id] = true
		case *eventv1.JobSubmitted:
			if f.Spec.GetSegment() != nil || segment.Chained(f.Spec) && f.Spec.Pipeline == "" {
				atEnd[id] = f.Spec
			}
		case *eventv1.TaskVerified:
			for chain := id; segment.Chained(atEnd[chain]) && !u.finished[chain]; chain = atEnd[chain].Replaces {
				u.finished[chain] = true
			}
		}
		if _, submitted := fact.(*eventv1.JobSubmitted); !submitted && atEnd[id].GetSegment() != nil {
			u.released[id] = true
			delete(atEnd, id)
		}
		return err
	})
}

// addReferences adds the blobs of the released work, the states of all chains, and all modules.
func (u *unneededContent) addReferences(ctx context.Context) error {
	return u.each(ctx, u.horizon, events.Filter{}, func(r *events.Record, entityType, id string) error {
		if r.Type == "JobSubmitted" {
			if err := u.inherit(r, id); err != nil {
				return err
			}
		}
		if !u.released[id] && entityType != actors.ModuleType && !strings.HasPrefix(r.Type, "Segments") {
			return nil
		}
		fact, err := events.Decode(*r)
		if err != nil {
			return err
		}
		used, err := UsedContent(ctx, u.blobs, r.Stream, fact)
		for _, ref := range used {
			u.sums[[32]byte(ref.Sha256)] = struct{}{}
		}
		if entityType == actors.ModuleType && len(used) > 1 {
			module := [32]byte(used[0].Sha256)
			u.sources[module] = append(u.sources[module], [32]byte(used[1].Sha256))
		}
		refs, _ := ContentOf(*r) // A record of a newer release is reported by those who need all its references.
		// The facts of a chain may be the last that name the output of a dropped segment.
		ofChain := strings.HasPrefix(r.Type, "Segments")
		for _, ref := range refs {
			if ref.Kind != OptionalContent || ofChain {
				u.sums[ref.Sum] = struct{}{}
			}
		}
		return err
	})
}

// inherit applies the release or the completion of a pipeline to one of its jobs.
func (u *unneededContent) inherit(submission *events.Record, id string) error {
	fact, err := events.Decode(*submission)
	f, _ := fact.(*eventv1.JobSubmitted)
	pipeline := f.GetSpec().GetPipeline()
	if u.released[pipeline] {
		u.released[id] = true
	}
	if u.finished[pipeline] && segment.Chained(f.Spec) {
		u.finished[id] = true
	}
	return err
}

// removeHeld removes the blobs that other work or a claim held at the horizon, or that a later fact uses.
func (u *unneededContent) removeHeld(ctx context.Context) error {
	type hold struct {
		by  string // the ID of a chain, or the owner of a claim
		sum [32]byte
	}
	holds := map[hold]bool{} // those that a later fact can end
	filter := events.Filter{Types: append(deletion.UsingTypes(), "ClaimReleased", "Segments")}
	err := u.each(ctx, math.MaxUint64, filter, func(r *events.Record, entityType, id string) error {
		old := r.Pos <= u.horizon
		if old && (u.released[id] || entityType == actors.ModuleType) {
			return nil
		}
		fact, err := events.Decode(*r)
		if err != nil {
			return err
		}
		used, err := UsedContent(ctx, u.blobs, r.Stream, fact)
		for _, ref := range append(used, settledOutputs(fact, u.released[id])...) {
			sum := [32]byte(ref.Sha256)
			claim, _ := fact.(*eventv1.ContentClaimed)
			switch {
			case !u.sums.Has(sum):
			case old && claim != nil:
				holds[hold{by: claim.Owner, sum: sum}] = true
			case old && HoldsAsState(fact, ref.Sha256):
				holds[hold{by: id, sum: sum}] = !u.finished[id]
			default:
				delete(u.sums, sum)
			}
		}
		if f, ok := fact.(*eventv1.ClaimReleased); ok && old {
			claimed, _ := deletion.Uses(r.Stream, &eventv1.ContentClaimed{})
			delete(holds, hold{by: f.Owner, sum: [32]byte(claimed[0].Sha256)})
		}
		if f, ok := fact.(interface{ GetReleased() []*eventv1.BlobRef }); ok && old {
			for _, ref := range f.GetReleased() {
				if len(ref.GetSha256()) == len(emptySum) {
					delete(holds, hold{by: id, sum: [32]byte(ref.Sha256)})
				}
			}
		}
		return err
	})
	for h, lasts := range holds {
		if lasts {
			delete(u.sums, h.sum)
		}
	}
	delete(u.sums, emptySum)
	return err
}

// settledOutputs returns the outputs that a pipeline holds through a fact. The job of a reused one may be deleted.
func settledOutputs(fact events.Fact, deleted bool) (outputs []*eventv1.BlobRef) {
	settled, _ := fact.(*eventv1.JobsSettled)
	for _, j := range settled.GetJobs() {
		if !deleted && j.GetReused() != "" && len(j.Output.GetSha256()) == len(emptySum) {
			outputs = append(outputs, j.Output)
		}
	}
	return outputs
}

// HoldsAsState reports whether a blob that a fact uses is a state of a job in segments, rather than its result.
func HoldsAsState(fact events.Fact, sum []byte) bool {
	if f, ok := fact.(*eventv1.SegmentsRecorded); ok {
		return !slices.ContainsFunc(f.Segments, func(s *eventv1.Segment) bool { return slices.Equal(s.GetResult().GetSha256(), sum) })
	}
	_, confirmed := fact.(*eventv1.SegmentsConfirmed)
	return confirmed
}
