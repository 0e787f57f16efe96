package host

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// standings remembers which workers passed enough checks, as their records in the log have it. Who was not looked up
// yet is a stranger.
type standings struct {
	log events.Log
	ask chan string

	mu    sync.Mutex
	known map[string]standing // by key; guarded by mu
}

type standing struct {
	known bool
	until time.Time // then it is looked up again
}

const (
	maxStandings = 100_000
	knownFor     = 5 * time.Minute
	recordsBack  = 2000 // records of a worker that are looked at
)

func newStandings(log events.Log) *standings {
	return &standings{log: log, ask: make(chan string, 1024), known: map[string]standing{}}
}

func (a *standings) has(worker []byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	x, found := a.known[string(worker)]
	if !found || time.Now().After(x.until) {
		select {
		case a.ask <- string(worker):
		default: // the next result asks again
		}
	}
	return x.known
}

// exposed forgets a worker that was contradicted.
func (a *standings) exposed(worker []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.known[string(worker)] = standing{until: time.Now().Add(knownFor)}
}

// recorded has strangers looked up again whose records tell of new checks: enough of them make a worker known, and spare
// most checks of its later results.
func (a *standings) recorded(to actors.Address, facts []events.Fact) {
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
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.known[string(key)].known {
		delete(a.known, string(key))
	}
}

func (a *standings) run(ctx context.Context) {
	for {
		select {
		case key := <-a.ask:
			a.look(ctx, key)
		case <-ctx.Done():
			return
		}
	}
}

func (a *standings) look(ctx context.Context, key string) {
	a.mu.Lock()
	x, found := a.known[key]
	a.mu.Unlock()
	if found && time.Now().Before(x.until) {
		return // somebody asked twice
	}
	known, err := passed(ctx, a.log, key)
	if err != nil {
		return // the next result asks again
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.known) >= maxStandings {
		clear(a.known)
	}
	a.known[key] = standing{known, time.Now().Add(knownFor)}
}

// passed reads a worker's record from its end, until it has passed enough checks in a row or was contradicted.
func passed(ctx context.Context, log events.Log, key string) (bool, error) {
	checks := uint64(0)
	for r, err := range log.Read(ctx, actors.WorkerAddress([]byte(key)).Stream(), events.Span{Back: true, Limit: recordsBack}) {
		if errors.Is(err, events.ErrNotFound) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		f, err := events.Decode(r)
		if err != nil {
			return false, err
		}
		switch f := f.(type) {
		case *eventv1.WorkerBanned:
			return false, nil
		case *eventv1.ReliabilityChanged:
			if f.Delta.GetContradicted() > 0 {
				return false, nil
			}
			if checks += f.Delta.GetChecksPassed(); checks >= allowance.KnownAt {
				return true, nil
			}
		}
	}
	return false, nil
}
