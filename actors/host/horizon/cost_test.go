package horizon_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The pipeline has so many events that it fills a drop by itself.
func TestWaitingPipelineDoesNotHoldUpOtherWork(t *testing.T) {
	run(t, func(s *scene) {
		manifest := s.Blob([]byte("manifest"))
		huge := actors.PipelineAddress(events.DeriveEntityID([]byte("huge")))
		s.record(huge, new(eventv1.PipelineSubmitted), &eventv1.StageStarted{Manifest: manifest})
		for range 1024 {
			s.record(huge, slices.Repeat([]events.Fact{new(eventv1.JobsSettled)}, 128)...)
		}
		s.record(huge, new(eventv1.PipelineCompleted))
		s.delete(huge)
		asked := 0
		s.policy.AwaitErasure = func(_ context.Context, sums [][32]byte) (found []bool, _ error) {
			for _, sum := range sums {
				found = append(found, sum == [32]byte(manifest.Sha256))
			}
			asked++
			if asked > 10 {
				return nil, errors.New("the horizon makes no progress")
			}
			return found, nil
		}
		s.want(stays, huge)
		other := s.verified(nil)
		s.delete(other)
		s.want(gone, other)
		s.policy.AwaitErasure = nil
		s.want(gone, huge)
	})
}

// A gapCounter counts the gaps that reads of the whole log yield.
type gapCounter struct {
	horizon.Log
	gaps int
}

func (l *gapCounter) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.ReadAll(ctx, after, f) {
			if r.IsGap() {
				l.gaps++
			}
			if !yield(r, err) {
				return
			}
		}
	}
}

// A checkpoint at every leaf makes the gaps as large as those of a long history.
func TestDropDoesNotReadAllEarlierGaps(t *testing.T) {
	run(t, func(s *scene) {
		s.policy.Signed = func(_ context.Context, first, last uint64) (sizes []uint64, _ error) {
			for size := first; size <= last; size++ {
				sizes = append(sizes, size)
			}
			return sizes, nil
		}
		const fullGaps, leavesPerGap = 12, 2048
		oldest := s.verified(nil)
		long := s.pipeline("long")
		for range fullGaps * leavesPerGap / 128 {
			s.record(long, slices.Repeat([]events.Fact{new(eventv1.JobsSettled)}, 128)...)
		}
		s.delete(long)
		log := &gapCounter{Log: s.Log}
		s.horizon = horizon.New(log, quiet)
		s.want(gone, long)

		wantCheapDrop := func(name string, at actors.Address) {
			s.delete(at)
			log.gaps = 0
			s.want(gone, at)
			if log.gaps > fullGaps/2 {
				t.Errorf("the drop of %s has read %d gaps", name, log.gaps)
			}
		}
		wantCheapDrop("a new job", s.verified(nil))
		s.horizon = horizon.New(log, quiet)
		s.settle()
		wantCheapDrop("a new job after a restart", s.verified(nil))
		wantCheapDrop("the oldest job", oldest)
	})
}

// A smallDisk refuses drops that have more than 1,000 cuts.
type smallDisk struct{ horizon.Log }

func (l smallDisk) Drop(ctx context.Context, d events.Drop) error {
	if len(d.Cuts) > 1000 {
		return errors.New("no space")
	}
	return l.Log.Drop(ctx, d)
}

func TestDropsShrinkUntilTheyFit(t *testing.T) {
	run(t, func(s *scene) {
		var last actors.Address
		for i := range 1500 {
			last = actors.Address{Room: actors.ContentType, ID: fmt.Sprintf("%064x", i)}
			s.record(last, new(eventv1.ContentClaimed), new(eventv1.ClaimReleased))
		}
		h := horizon.New(smallDisk{s.Log}, quiet)
		for range 20 {
			_, _ = h.Step(t.Context(), s.policy) // The first steps fail.
		}
		if exists, err := logread.Optional(s.Log, last.Stream()).Exists(t.Context()); exists || err != nil {
			t.Errorf("the last upload was not dropped: %v", err)
		}
	})
}
