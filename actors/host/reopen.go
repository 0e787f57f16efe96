package host

import (
	"context"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// startReopening runs reopen in the background. The jobs and pipelines are counted in
// Stats.Recovering before it returns.
func (h *Host) startReopening(ctx context.Context, open Open) {
	h.counters.recovering.Add(int64(len(open.Corrected) + len(open.Jobs) + len(open.Pipelines)))
	h.wg.Go(func() { h.reopen(ctx, open) })
}

// reopen resumes unfinished work, with at most RecoverInFlight entities at a time. Jobs that were
// never dispatched are queued without loading their actors. The other jobs and the pipelines are
// loaded, which makes them and their slots repeat any effects that a crash has lost.
//
// A pipeline is reloaded even if it is in memory. One that has ended may have been loaded by the
// outcome of a job, and has then not repeated its cancellations.
func (h *Host) reopen(ctx context.Context, open Open) {
	limit := make(chan struct{}, h.cfg.RecoverInFlight)
	acquire := func() (done func(), ok bool) {
		select {
		case limit <- struct{}{}:
		case <-ctx.Done():
			return nil, false
		case <-h.ctx.Done():
			return nil, false
		}
		return func() {
			h.counters.recovering.Add(-1)
			<-limit
		}, true
	}
	// Corrections are sent first, or a pipeline could complete with an output that is known to be wrong.
	for _, id := range open.Corrected {
		done, ok := acquire()
		if !ok {
			return
		}
		sent := make(chan struct{})
		h.reopenOne(actors.JobAddress(id), kindReload, func() { close(sent) })
		select {
		case <-sent:
		case <-h.ctx.Done():
		}
		done()
	}
	if len(open.Jobs) > 0 {
		h.claimShardsOf(open.Jobs)
		newRecoveryScan(h, open.Jobs, acquire).run(ctx, open)
	}
	for _, id := range open.Pipelines {
		done, ok := acquire()
		if !ok {
			return
		}
		h.reopenOne(actors.PipelineAddress(id), kindReload, done)
	}
}

// claim asks a parent's actor to take a shard, unless it has been taken.
type claim struct {
	shard *shard
	done  chan<- struct{}
}

// claimShardsOf takes the shards of the given jobs, so that no other process writes to the jobs
// while they are read.
func (h *Host) claimShardsOf(jobs []string) {
	asked := make([]bool, len(h.shards))
	done := make(chan struct{}, len(h.shards))
	n := 0
	for _, id := range jobs {
		if s := h.shardOf(actors.JobAddress(id)); !asked[s.index] && s.takenAt.Load() == 0 {
			asked[s.index] = true
			h.system.Root.Send(s.pid, &claim{shard: s, done: done})
			n++
		}
	}
	for range n {
		select {
		case <-done:
		case <-h.ctx.Done():
			return
		}
	}
}

// reopenOne loads a job or pipeline, which then repeats its pending effects. done is called once.
func (h *Host) reopenOne(to actors.Address, kind requestKind, done func()) {
	cmd := reopenJobCommand()
	if to.Room == actors.PipelineType {
		cmd.Kind = &eventv1.Command_ReopenPipeline{ReopenPipeline: &eventv1.ReopenPipeline{}}
	}
	h.route(&request{to: to, id: randomCommandID(), cmd: cmd, kind: kind, onReply: func(_ any, err error) {
		if err != nil {
			h.cfg.Logger.Error("cannot reopen entity", "stream", to.Stream(), "error", err)
		}
		done()
	}})
}

func reopenJobCommand() *eventv1.Command {
	return &eventv1.Command{Kind: &eventv1.Command_ReopenJob{ReopenJob: &eventv1.ReopenJob{}}}
}
