package liveness

import (
	"context"
	"sync"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/host"
	entity "github.com/shardy-network/orchestrator/actors/worker"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// offerRecorder stands between a gateway and its host. It records the credits that the gateway offers
// to the dispatcher, which are fewer than the worker's own near the limit of a trial.
type offerRecorder struct {
	*host.Host
	credits sync.Map // uint32, by the worker's key as a string
	trusted sync.Map // bool, by actors.Address
}

func (r *offerRecorder) WorkerReady(w dispatch.Worker) {
	r.credits.Store(string(w.Key), w.Credits)
	r.Host.WorkerReady(w)
}

func (r *offerRecorder) WorkerCredits(key []byte, credits uint32) {
	r.credits.Store(string(key), credits)
	r.Host.WorkerCredits(key, credits)
}

func (r *offerRecorder) Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	reply, err := r.Host.Do(ctx, to, cmd)
	if standing, ok := reply.(entity.Standing); ok {
		r.trusted.Store(to, standing.Trusted)
	}
	return reply, err
}

// offer returns the credits that were last offered for a worker, and whether it was last known to be
// on trial.
func (r *offerRecorder) offer(key []byte) (credits int, onTrial bool) {
	if n, ok := r.credits.Load(string(key)); ok {
		credits = int(n.(uint32))
	}
	trusted, _ := r.trusted.Load(actors.WorkerAddress(key))
	return credits, trusted == false
}
