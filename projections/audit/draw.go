package audit

import (
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// draws are the keys that decided which verdicts were checked, as far as they have been shown. The first pass finds them,
// the second makes the draws again.
type drawKeys struct {
	openings map[string]uint32 // by node
	keys     map[opening]allowance.Key
}

type opening struct {
	node string
	n    uint32
}

func newDrawKeys() *drawKeys {
	return &drawKeys{openings: map[string]uint32{}, keys: map[opening]allowance.Key{}}
}

const allowancePrefix = actors.AllowanceType + "-"

// see takes a record of the whole log, in its order. That a key is the one that was committed to is a rule of its room.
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

// keyOf is the key that made a record's draws, nil while it is not shown.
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

// draw verifies the number that came with the last result of a wave in a job's first round.
func (x *evidenceVerifier) verifyDraw(r *events.Record, job string) {
	if x.draws == nil || len(x.draws.keys) == 0 {
		return
	}
	env, err := events.DecodeEnvelope(*r)
	if err != nil {
		return // the first pass has named it
	}
	d := env.Command.GetRecordReplica().GetDraw()
	key := x.draws.keyOf(r, d.GetOpening())
	e, known := x.jobs.get(job)
	if key == nil || !known || !e.firstRound {
		return
	}
	x.sum.Draws++
	if want, _ := key.Number(job, 1); d.Number != want {
		x.found.add(r, Draw, "the draw is %d, the key makes %d", d.Number, want)
	}
}
