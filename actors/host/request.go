package host

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// order is a command on its way to an entity.
type request struct {
	to    actors.Address
	id    events.CommandID
	cmd   *eventv1.Command
	fresh bool        // the stream is probably empty: decide on the zero state, the append will tell
	job   *jobContext // for a slot: its job's spec and policy
	shard *shard      // of the entity, once it is routed
	entry *entry      // of the actor that it was sent to
	due   bool        // a deadline: it is put off when it falls into an outage of the log
	// prompt: somebody waits for the answer and repeats the command himself. Without it the order outlasts an outage.
	prompt bool
	// again: it may have been carried out before, by the process that had the shard. Its facts are looked for first.
	again   bool
	anew    bool // the entity is loaded again first, and so repeats its effects
	called  bool // the job's turn has come: what its slots need of it is the answer
	near    bool // it is about this process's workers: no other owner of the shard could carry it out
	onReply func(reply any, err error)
	// elsewhere, of an order of another process, says that the shard is not here. Nil: it is this process's own.
	elsewhere func()
}

// jobContext travels with orders to slots, which keep none of it in their own facts.
type jobContext struct {
	spec   *eventv1.JobSpec
	policy *eventv1.JobPolicy
}

// answer tells whoever waits, once.
func (req *request) reply(reply any, err error) {
	if done := req.onReply; done != nil {
		req.onReply = nil
		done(reply, err)
	}
}
