package horizon_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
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
