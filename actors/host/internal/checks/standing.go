package checks

import (
	"context"
	"encoding/hex"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// standings caches which workers are known, that is, have passed enough consecutive checks
// according to their streams. A worker that has not been looked up yet counts as unknown.
type standings struct {
	log     events.Log
	lookups chan string

	mu    sync.Mutex
	known map[string]standing // by worker key; guarded by mu
}

type standing struct {
	known   bool
	expires time.Time // when the worker must be looked up again
}

const (
	maxStandings   = 100_000
	standingTTL    = 5 * time.Minute
	maxRecordsRead = 2000 // the most records of a worker that a lookup reads
)

func newStandings(log events.Log) *standings {
	return &standings{log: log, lookups: make(chan string, 1024), known: map[string]standing{}}
}

func (s *standings) isKnown(worker []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	x, found := s.known[string(worker)]
	if !found || time.Now().After(x.expires) {
		select {
		case s.lookups <- string(worker):
		default: // The worker's next result requests the lookup again.
		}
	}
	return x.known
}

// markContradicted makes a worker lose its status as a known worker, because a verdict has
// contradicted its result.
func (s *standings) markContradicted(worker []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known[string(worker)] = standing{expires: time.Now().Add(standingTTL)}
}

// observe drops the cached status of a worker that is not known yet and has just passed further
// checks, so that its stream is read again. Enough passed checks make the worker known, which
// spares most checks of its later results.
func (s *standings) observe(to actors.Address, facts []events.Fact) {
	if to.Room != actors.WorkerType || !slices.ContainsFunc(facts, func(f events.Fact) bool {
		r, ok := f.(*eventv1.ReliabilityChanged)
		return ok && r.Delta.GetChecksPassed() > 0
	}) {
		return
	}
	key, err := hex.DecodeString(to.ID)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.known[string(key)].known {
		delete(s.known, string(key))
	}
}

func (s *standings) run(ctx context.Context) {
	for {
		select {
		case key := <-s.lookups:
			s.lookUp(ctx, key)
		case <-ctx.Done():
			return
		}
	}
}

func (s *standings) lookUp(ctx context.Context, key string) {
	s.mu.Lock()
	x, found := s.known[key]
	s.mu.Unlock()
	if found && time.Now().Before(x.expires) {
		return // The lookup was requested twice.
	}
	known, err := passedEnoughChecks(ctx, s.log, key)
	if err != nil {
		return // The worker's next result requests the lookup again.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.known) >= maxStandings {
		clear(s.known)
	}
	s.known[key] = standing{known: known, expires: time.Now().Add(standingTTL)}
}

// passedEnoughChecks reads a worker's stream backwards, and reports whether the worker has passed
// allowance.KnownAt checks since it was last contradicted or banned.
func passedEnoughChecks(ctx context.Context, log events.Log, key string) (bool, error) {
	checks := uint64(0)
	stream := logread.Optional(log, actors.WorkerAddress([]byte(key)).Stream())
	for e, err := range stream.Facts(ctx, events.Span{Back: true, Limit: maxRecordsRead}) {
		if err != nil {
			return false, err
		}
		switch f := e.Fact.(type) {
		case *eventv1.WorkerBanned:
			return false, nil
		case *eventv1.ReliabilityChanged:
			if f.Delta.GetContradicted() > 0 {
				return false, nil
			}
			checks += f.Delta.GetChecksPassed()
			if checks >= allowance.KnownAt {
				return true, nil
			}
		}
	}
	return false, nil
}
