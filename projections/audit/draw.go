package audit

import (
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// drawKeys holds the secret random keys that orchestrators have since revealed in the log. A key
// determines the draws (the random choices of which verdicts the referee checks) and the seeds of
// worker placements. The first pass of [Replay] collects the keys, and the second pass recomputes
// those values.
type drawKeys struct {
	openings map[string]uint32 // number of DrawsOpened facts seen, by node
	keys     map[opening]allowance.Key
}

// opening identifies the n-th secret key of a node. Each DrawsOpened fact starts the use of a new
// key and reveals the previous one.
type opening struct {
	node string
	n    uint32
}

func newDrawKeys() *drawKeys {
	return &drawKeys{openings: map[string]uint32{}, keys: map[opening]allowance.Key{}}
}

const allowancePrefix = actors.AllowanceType + "-"

// observe records the key that r reveals, if any. It must see the whole log in order. It does not
// compare the key with its commitment, because the allowance entity's rules do that.
func (d *drawKeys) observe(r *events.Record) {
	if d == nil || r.Type != drawsOpened || len(r.Stream) <= len(allowancePrefix) {
		return
	}
	f := new(eventv1.DrawsOpened)
	if proto.Unmarshal(r.Data, f) != nil {
		return
	}
	node := r.Stream[len(allowancePrefix):]
	if len(f.LastKey) == len(allowance.Key{}) {
		d.keys[opening{node, d.openings[node]}] = allowance.Key(f.LastKey)
	}
	d.openings[node]++
}

var drawsOpened = events.TypeOf(&eventv1.DrawsOpened{})

// keyOf returns the n-th key of the node that wrote r, or nil if that key has not been revealed.
func (d *drawKeys) keyOf(r *events.Record, n uint32) *allowance.Key {
	if d == nil || n == 0 || len(d.keys) == 0 {
		return nil
	}
	env, err := events.DecodeEnvelope(*r)
	if err != nil {
		return nil
	}
	if key, shown := d.keys[opening{env.Node, n}]; shown {
		return &key
	}
	return nil
}

// verifyDraw recomputes the random number that decided whether the referee checks a verdict, if the
// key behind it has been revealed. The number is recorded in the command that reports the last
// result of a wave. Only a job's first round is verified.
func (x *evidenceVerifier) verifyDraw(r *events.Record, job string) {
	if x.draws == nil || len(x.draws.keys) == 0 {
		return
	}
	env, err := events.DecodeEnvelope(*r)
	if err != nil {
		return // the first pass of the audit has reported the invalid envelope
	}
	d := env.Command.GetRecordReplica().GetDraw()
	key := x.draws.keyOf(r, d.GetOpening())
	e, known := x.jobs.get(job)
	if key == nil || !known || !e.firstRound {
		return
	}
	x.sum.Draws++
	if want, _ := key.Number(job, 1); d.Number != want {
		x.found.add(r, Draw, "the recorded draw is %d, but the revealed key yields %d", d.Number, want)
	}
}
