package liveness

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Drop may fail before or after the log has made the drop.
func (c *logClient) Drop(ctx context.Context, d events.Drop) error {
	if err := c.cross(ctx); err != nil {
		return err
	}
	err := c.Log.Drop(ctx, d)
	if lost := c.cross(ctx); lost != nil {
		return lost
	}
	return err
}

// dropsHistory reports whether the simulation has a horizon. The simulated crash of an embedded log cannot keep gaps, so
// the tests of pebblelog and those with real processes cover that case.
func (s *simulation) dropsHistory() bool { return s.topology != embedded }

// expireJobs lets a few jobs expire during the faults. It returns when all have been dropped, and submitted again.
// EventStoreDB must refuse that.
func (s *simulation) expireJobs(random *rand.Rand) {
	var jobs sync.WaitGroup
	for range 1 + random.IntN(4) {
		own := rand.New(rand.NewPCG(random.Uint64(), 0))
		jobs.Go(func() { s.expireJob(own) })
	}
	jobs.Wait()
}

func (s *simulation) expireJob(random *rand.Rand) {
	time.Sleep(between(random, 0, faultTime))
	to, submission := s.newJob(random)
	if err := s.call(random, to, submission); err != nil {
		s.t.Errorf("submit %s: %v", to.Stream(), err)
		return
	}
	first, err := logread.Required(s.storedLog(), to.Stream()).FirstFact(s.t.Context())
	if err != nil {
		s.t.Errorf("read %s: %v", to.Stream(), err)
		return
	}
	deleteContent := &eventv1.Command{Kind: &eventv1.Command_DeleteContent{DeleteContent: &eventv1.DeleteContent{
		Deleted:     &eventv1.ContentDeleted{Deletion: deletion.Address(1).ID, By: "test"},
		SubmittedUs: first.Fact.(*eventv1.JobSubmitted).AtUs,
	}}}
	deleted := s.eventually(func() bool { return s.call(random, to, deleteContent) == nil })
	dropped := deleted && s.eventually(func() bool {
		s.moveHorizon(random)
		exists, err := logread.Optional(s.storedLog(), to.Stream()).Exists(s.t.Context())
		return err == nil && !exists
	})
	if !dropped {
		s.t.Errorf("%s was not dropped; deleted: %t", to.Stream(), deleted)
		return
	}
	s.note("%s was dropped", to.Stream())
	if s.eventStore == nil {
		s.submit(random, to, proto.CloneOf(submission)) // It must run as new work.
		return
	}
	s.eventStore.ScavengePart()
	if err := s.call(random, to, submission); !errors.Is(err, actors.ErrDeleted) {
		s.t.Errorf("%s was submitted again: %v", to.Stream(), err)
	}
}

// eventually polls a condition for as long as work may be held up by the faults, and reports whether it came true.
func (s *simulation) eventually(holds func() bool) bool {
	end := time.Now().Add(faultTime + recoveryTime)
	for ; time.Now().Before(end) || time.Now().Before(s.quarantinesEnd().Add(recoveryTime)); time.Sleep(time.Second) {
		if holds() {
			return true
		}
	}
	return false
}

// moveHorizon lets a random process drop what is older than a second, without regard to the other processes.
func (s *simulation) moveHorizon(random *rand.Rand) {
	p := s.anyProcess(random)
	if p == nil {
		return
	}
	limit := horizon.Limit{Before: time.Now().Add(-time.Second), Position: p.open.Position(), Leaves: math.MaxUint64}
	_, err := horizon.New(p.log.(horizon.Log), p.logger).Step(p.alive, horizon.Policy{Limit: limit})
	expected := errors.Is(err, events.ErrUnavailable) || errors.Is(err, events.ErrConflict) || errors.Is(err, events.ErrDropped)
	if err != nil && !expected && p.alive.Err() == nil {
		s.t.Errorf("%s cannot move the horizon: %v", p.address, err)
	}
}
