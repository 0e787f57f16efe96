package leaderboard

import (
	"context"
	"encoding/hex"
	"math/bits"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

type contributor struct {
	Name       string
	NameHidden bool
	Banned     bool
	Results    uint64
	// The fuel has 128 bits, because a large machine exceeds 64 within a year, and a removal must be exact.
	FuelHigh, FuelLow uint64
}

func (w *contributor) add(fuel uint64) {
	low, carry := bits.Add64(w.FuelLow, fuel, 0)
	w.FuelLow = low
	w.FuelHigh += carry
	w.Results++
}

func (w *contributor) remove(fuel uint64) {
	low, borrow := bits.Sub64(w.FuelLow, fuel, 0)
	w.FuelLow = low
	w.FuelHigh -= borrow
	w.Results--
}

func (w *contributor) fuel() float64 { return float64(w.FuelHigh)*(1<<64) + float64(w.FuelLow) }

func (w *contributor) evolve(fact events.Fact) {
	switch f := fact.(type) {
	case *eventv1.WorkerSnapshotTaken:
		w.Name = f.Profile.GetDisplayName()
		w.Banned = f.Banned
		w.NameHidden = f.NameHidden
	case *eventv1.WorkerNameModerated:
		w.NameHidden = f.Hidden
	case *eventv1.ProfileReported:
		w.Name = f.Profile.GetDisplayName()
	case *eventv1.WorkerBanned:
		w.Banned = true
	case *eventv1.WorkerReinstated:
		w.Banned = false
	}
}

func (s *state) evolveWorker(id string, fact events.Fact) {
	key, err := hex.DecodeString(id)
	if w := s.Workers[string(key)]; err == nil && w != nil {
		w.evolve(fact)
	}
}

// count applies a change, all of whose workers must be known.
func (s *state) count(c change) {
	update := (*contributor).add
	delete(s.Revoked, c.job)
	if c.removes {
		update = (*contributor).remove
		s.Revoked[c.job] = true
	}
	for _, key := range c.workers {
		update(s.Workers[string(key)], c.fuel)
	}
}

// readNewcomers returns the workers that get their first result from the changes, as they were before a position. Keys
// are free, so a worker takes no memory until then.
func (x *Index) readNewcomers(
	ctx context.Context, changes []change, before events.Position,
) (newcomers map[string]*contributor, err error) {
	for _, c := range changes {
		for _, key := range c.workers {
			if x.state.Workers[string(key)] != nil {
				continue
			}
			if newcomers == nil {
				newcomers = map[string]*contributor{}
			}
			newcomers[string(key)], err = x.readWorker(ctx, key, before)
			if err != nil {
				return nil, err
			}
		}
	}
	return newcomers, nil
}

func (x *Index) readWorker(ctx context.Context, key []byte, before events.Position) (*contributor, error) {
	w := new(contributor)
	for e, err := range logread.Deletable(x.log, actors.WorkerAddress(key).Stream()).Entries(ctx, events.Span{}) {
		if err != nil && !logread.Undecodable(err) {
			return nil, err
		}
		if e.Pos >= before {
			break
		}
		w.evolve(e.Fact)
	}
	return w, nil
}
