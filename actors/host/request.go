package host

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/host/internal/ahead"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A request is a command on its way to an entity.
type request struct {
	to   actors.Address
	id   events.CommandID
	cmd  *eventv1.Command
	kind requestKind
	load loadHint

	task  *taskContext // the spec and policy of the job, if the entity is a slot
	shard *shard       // the entity's shard; set by route
	entry *entry       // the actor that received the request; set by parent.send
	// The append in a chain whose effect this request is; nil if the cause was durable.
	cause   *ahead.Ticket
	rules   uint32                             // the rules version of the latest decision; set by entityActor.decide
	query   func(*entityActor, *request) error // answers a request of kindQuery, or returns an error of the log
	onReply func(result any, err error)        // nil if no caller waits, or if the reply has been sent
}

// A requestKind says where a request comes from. It determines how the request is treated when the
// mailbox is full, the log is unavailable or the shard has moved.
type requestKind uint8

const (
	// kindInternal is a command that its sender will not repeat, such as an effect. It is accepted by a full mailbox,
	// waits for the end of an outage, and is forwarded to the shard's owner.
	kindInternal requestKind = iota
	// kindExternal is a command whose caller waits for the reply and can retry. It fails at once with ErrBusy or
	// events.ErrUnavailable, and is forwarded to the shard's owner.
	kindExternal
	// kindReload is like kindInternal, but the entity is first loaded again, so that it repeats its
	// pending effects.
	kindReload
	// kindTimer is an expired deadline. It is postponed by an outage. It is dropped if the shard has moved, because the
	// new owner arms its own deadlines.
	kindTimer
	// kindDispatch assigns a slot to a worker that this process's dispatcher has chosen or approved. It fails with
	// ErrMoved if the shard has moved, because no other member could honour the choice.
	kindDispatch
	// kindQuery reads an entity's state on behalf of the dispatcher, without a decision. It fails like
	// kindDispatch.
	kindQuery
	// kindPeerInternal and kindPeerExternal are kindInternal and kindExternal requests that another member has
	// forwarded. They are not forwarded again: they fail with ErrMoved, and their sender finds the new owner.
	kindPeerInternal
	kindPeerExternal
)

// failsFast reports whether the request is refused, rather than queued, by a full mailbox and during an outage.
func (k requestKind) failsFast() bool { return k == kindExternal || k == kindPeerExternal }

// A loadHint says how the entity obtains its state before it decides a request.
type loadHint uint8

const (
	// loadIfNeeded reads the stream unless the entity is in memory.
	loadIfNeeded loadHint = iota
	// assumeEmpty saves that read for a stream that probably does not exist. The entity decides on the zero state, and
	// the expected revision of the append exposes a wrong guess.
	assumeEmpty
	// knownEmpty is like assumeEmpty, for a stream whose name was drawn at random.
	knownEmpty
	// checkDuplicate always reads the stream and searches it for the command's ID, because a previous owner of the shard
	// may have applied the command already.
	checkDuplicate
)

// guesses reports whether the entity decides without reading its stream.
func (l loadHint) guesses() bool { return l == assumeEmpty || l == knownEmpty }

// hintFor returns the hint for a command that is sent for the first time.
func hintFor(cmd *eventv1.Command) loadHint {
	if catalog.Role(cmd) == declare.Creates {
		return assumeEmpty
	}
	return loadIfNeeded
}

// A taskContext holds a job's spec, policy and time of submission. It accompanies requests to the job's slots, which
// need them to deliver a task but do not record them in their own facts.
type taskContext struct {
	spec        *eventv1.JobSpec
	policy      *eventv1.JobPolicy
	submittedUs int64
}

// reply calls onReply, at most once.
func (req *request) reply(reply any, err error) {
	if done := req.onReply; done != nil {
		req.onReply = nil
		done(reply, err)
	}
}
