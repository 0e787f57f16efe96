package host

import (
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
)

// observed are the facts that those who observe the host want to hear of also when another process has written them.
var observed = events.Filter{Types: []string{
	"TaskVerified", "JobDeadLettered", "JobCancelled", "JobDiscarded", "JobRequeued",
	"Pipeline", "Stage", "JobsSettled", "ChunksReopened", "PolicyChanged", "Module",
	"WorkerBanned", "WorkerDrained", "WorkerReinstated", "TierChanged",
}}

// submitted begins a job. Observers hear of it from its owner alone.
const typeJobSubmitted = "JobSubmitted"

// hearOthers tells observers what other processes write, until the host is closed.
func (h *Host) hearOthers(from events.Position) {
	heard := observed
	if !h.mode.fenced() {
		heard.Types = append(slices.Clone(heard.Types), typeJobSubmitted)
	}
	for h.ctx.Err() == nil {
		for t, err := range h.cfg.Log.Tail(h.ctx, from, heard) {
			if err != nil {
				break
			}
			from = t.Pos
			if t.Event != nil {
				h.hearOther(*t.Event)
			}
		}
		select {
		case <-time.After(retryInterval):
		case <-h.ctx.Done():
		}
	}
}

func (h *Host) hearOther(r events.Record) {
	room, id, ok := strings.Cut(r.Stream, "-")
	if !ok {
		return
	}
	e, err := events.DecodeEnvelope(r)
	if err != nil || e.Node == h.cfg.Node { // observers have heard it from the entity
		return
	}
	addr := actors.Address{Room: room, ID: id}
	if !h.mode.fenced() {
		h.hearLate(addr, r.Pos)
	}
	if r.Type == typeJobSubmitted {
		return
	}
	f, err := events.Decode(r)
	if err != nil {
		h.cfg.Logger.Error("fact of another process", "stream", r.Stream, "error", err)
		return
	}
	h.notifyObservers(addr, []events.Fact{f})
}

// hearLate loads work anew to which the process before has written after its shard was taken, as one does that stood still in
// the middle of an append. A log without conditions on other streams cannot refuse that, and nobody here knows of a job that
// was submitted so.
func (h *Host) hearLate(addr actors.Address, pos events.Position) {
	if addr.Room != actors.JobType && addr.Room != actors.PipelineType {
		return
	}
	if s := h.shardOf(addr); s.isOwned() && uint64(pos) > s.takenAt.Load() {
		h.reopenOne(addr, kindReload, func() {})
	}
}
