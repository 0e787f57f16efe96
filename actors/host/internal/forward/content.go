package forward

import (
	"slices"
	"sync"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Transmission is one message with a request, and its destination.
type Transmission struct {
	Owner string
	Shard int
	Order *clusterv1.Order
}

// A ContentGate delays requests until the content that they refer to is durable. Small content becomes durable with the
// next append of the process that has stored it, but the facts of a forwarded command are appended by another one. Without
// the gate, a crash of this process could leave a verified job without its output.
//
// Requests keep their order. The exported fields must be set before the first call of Pass.
type ContentGate struct {
	// Sync returns when the content that this process stored before the call is durable.
	Sync func() error
	// Send transmits a request, and Go starts a goroutine. Neither may block.
	Send func(Transmission)
	Go   func(func())

	mu      sync.Mutex // guards the fields below, and is held while Send is called
	waiting []Transmission
	syncing bool // a goroutine is in run
}

// Pass sends a request now, or after a call of Sync that it shares with other requests. If that call fails, the requests
// that need it are dropped, and the Outbox sends them again. Pass does not block.
func (g *ContentGate) Pass(t Transmission) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.syncing && !t.mayAddContent() {
		g.Send(t)
		return
	}
	if g.waiting = append(g.waiting, t); !g.syncing {
		g.syncing = true
		g.Go(g.run)
	}
}

// run sends the waiting requests until there are none.
func (g *ContentGate) run() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.waiting) > 0 {
		batch := g.waiting
		g.waiting = nil
		var err error
		if slices.ContainsFunc(batch, Transmission.mayAddContent) {
			g.mu.Unlock()
			err = g.Sync()
			g.mu.Lock()
		}
		for _, t := range batch {
			if err == nil || !t.mayAddContent() {
				g.Send(t)
			}
		}
	}
	g.syncing = false
}

// mayAddContent reports whether the command may be the first to refer to some content. It is true unless the opposite is
// known, so that a new kind of command is safe.
func (t Transmission) mayAddContent() bool {
	switch k := t.Order.GetCommand().GetKind().(type) {
	case *eventv1.Command_SubmitJob: // A pipeline's facts already refer to the inputs of its chunks, unless one was edited.
		spec := k.SubmitJob.GetSpec()
		return spec.GetPipeline() == "" || spec.GetReplaces() != ""
	case *eventv1.Command_AckTask, *eventv1.Command_ExtendDeadline, *eventv1.Command_StripSlot, *eventv1.Command_CancelJob,
		*eventv1.Command_SettleJobs, *eventv1.Command_RecordWork, *eventv1.Command_ConnectWorker, *eventv1.Command_DisconnectWorker:
		return false
	}
	return true
}
