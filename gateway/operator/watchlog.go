package operator

import (
	"context"
	"iter"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// jobUpdateTypes are the event types that WatchJobs reports.
var jobUpdateTypes = []string{"TaskVerified", "JobDeadLettered", "JobCancelled", "JobDiscarded", "JobRequeued"}

// watchLog sends the updates of all jobs after a log position. A client that resumes from the last
// position it received gets every update exactly once, or an error if some were dropped from the log meanwhile.
func (s *jobSender) watchLog(ctx context.Context, after events.Position) error {
	if err := s.out.Send(&operatorv1.WatchJobsResponse{Position: uint64(after)}); err != nil {
		return err
	}
	p := newPump(ctx, func(ctx context.Context) iter.Seq2[events.Tick, error] {
		return tailComplete(ctx, s.svc.log, after, events.Filter{Types: jobUpdateTypes})
	})
	err := s.drain(ctx, p.ticks)
	if failed := p.end(); err == nil {
		err = explainPosition(uint64(after), failed)
	}
	if err == nil {
		err = context.Cause(ctx)
	}
	return err
}

// drain sends the updates from ticks until the channel is closed, batching those that are ready.
func (s *jobSender) drain(ctx context.Context, ticks <-chan events.Tick) error {
	for t := range ticks {
		var updates []*operatorv1.JobUpdate
		for more := true; more; {
			s.position = uint64(t.Pos)
			if u, err := updateFromRecord(t.Event); err != nil {
				return err
			} else if u != nil {
				updates = append(updates, u)
			}
			if len(updates) >= maxFlush {
				break
			}
			select {
			case t, more = <-ticks:
			default:
				more = false
			}
		}
		if err := s.send(ctx, updates); err != nil {
			return err
		}
	}
	return nil
}

// updateFromRecord returns the job update for a record, or nil if there is none.
func updateFromRecord(r *events.Record) (*operatorv1.JobUpdate, error) {
	if r == nil {
		return nil, nil
	}
	id, ok := strings.CutPrefix(r.Stream, actors.JobType+"-")
	if !ok || !rooms.Owns(r.Stream) {
		return nil, nil
	}
	fact, err := events.Decode(*r)
	if err != nil {
		return nil, err
	}
	return jobUpdate(id, []events.Fact{fact}), nil
}

// pump reads a source into a buffered channel on its own goroutine, so that the consumer can batch
// the ticks that are ready. The consumer MUST call end.
type pump struct {
	ticks  chan events.Tick // closed when the source ends
	failed error            // may be read only after ticks is closed
	cancel context.CancelFunc
}

func newPump(ctx context.Context, source func(context.Context) iter.Seq2[events.Tick, error]) *pump {
	ctx, cancel := context.WithCancel(ctx)
	p := &pump{ticks: make(chan events.Tick, eventBatch), cancel: cancel}
	go func() {
		defer close(p.ticks)
		for t, err := range source(ctx) {
			if err != nil {
				p.failed = err
				return
			}
			select {
			case p.ticks <- t:
			case <-ctx.Done():
				return
			}
		}
	}()
	return p
}

// end cancels the source, waits for it to finish, and returns its error.
func (p *pump) end() error {
	p.cancel()
	for range p.ticks { // Discard ticks until the channel is closed.
	}
	return p.failed
}
