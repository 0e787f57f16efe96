package horizon_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// permanentLog claims the limits of EventStoreDB.
type permanentLog struct {
	*memlog.Log
	unfinished error
}

func (permanentLog) DropsPermanently() bool             { return true }
func (l permanentLog) FinishDrop(context.Context) error { return l.unfinished }

func (s *scene) releasedUpload() actors.Address {
	at := actors.Address{Room: actors.ContentType, ID: strings.Repeat("ab", 32)}
	s.record(at, new(eventv1.ContentClaimed), new(eventv1.ClaimReleased))
	return at
}

func TestPermanentLogKeepsWhatMayGetFurtherEvents(t *testing.T) {
	run(t, func(s *scene) {
		s.horizon = horizon.New(permanentLog{Log: s.Log}, quiet)
		own := s.pipeline("own")
		inPipeline := s.verified(func(spec *eventv1.JobSpec) { spec.Pipeline = own.ID })
		deadLetter, cancelled := s.verified(nil), actors.JobAddress(s.Submit(true))
		s.record(deadLetter, new(eventv1.JobDeadLettered), new(eventv1.ContentDeleted)) // as under version 7 of the rules
		s.record(cancelled, new(eventv1.JobCancelled), new(eventv1.ContentDeleted))     // Its slots have not been told.
		s.delete(own, inPipeline)
		upload := s.releasedUpload()
		s.want(gone, own, inPipeline)
		s.want(stays, upload, deadLetter, cancelled)

		s.record(deadLetter, new(eventv1.JobDiscarded))
		s.record(actors.SlotAddress(cancelled.ID, 0), new(eventv1.AssignmentCancelled))
		s.want(gone, deadLetter)
		s.want(stays, cancelled)
		s.record(actors.SlotAddress(cancelled.ID, 1), new(eventv1.AssignmentCancelled))
		s.want(gone, cancelled)
	})
}

func TestPermanentLogDropsADeletedDeadLetterAndItsPipeline(t *testing.T) {
	run(t, func(s *scene) {
		s.horizon = horizon.New(permanentLog{Log: s.Log}, quiet)
		own := s.pipeline("own")
		deadLetter := actors.JobAddress(s.Submitted(func(c *eventv1.SubmitJob) { c.Spec.Pipeline = own.ID }))
		s.Fail(s.Take(0), eventv1.ResultStatus_RESULT_STATUS_TRAP)
		s.Fail(s.Take(0), eventv1.ResultStatus_RESULT_STATUS_TRAP)
		last, _, err := logread.Required(s.Log, deadLetter.Stream()).Last(s.t.Context())
		if err != nil || last.Type != "JobDeadLettered" {
			s.t.Fatalf("the job ends with %s: %v", last.Type, err)
		}
		s.delete(own, deadLetter)
		s.want(gone, own, deadLetter)
	})
}

func TestPermanentLogDoesNotRepeatTheDropOfAnUpload(t *testing.T) {
	run(t, func(s *scene) {
		s.want(gone, s.releasedUpload())
		move, _, err := logread.Required(s.Log, actors.HorizonAddress.Stream()).Last(s.t.Context())
		s.must(err)
		if err := horizon.New(permanentLog{Log: memlog.New()}, quiet).Repeat(s.t.Context(), move); !errors.Is(err, events.ErrUnsupported) {
			s.t.Errorf("got %v", err)
		}
	})
}

func TestStepFinishesAnInterruptedDropFirst(t *testing.T) {
	run(t, func(s *scene) {
		log := permanentLog{Log: s.Log, unfinished: events.ErrUnavailable}
		if _, err := horizon.New(log, quiet).Step(s.t.Context(), s.policy); !errors.Is(err, events.ErrUnavailable) {
			s.t.Errorf("got %v", err)
		}
	})
}
