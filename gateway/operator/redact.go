package operator

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/transparency"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxDecided is the maximum size of a redactor's cache of decided jobs.
const maxDecided = 4096

// redactor converts log records to events that the caller may see. A record from which [access.Principal.Redact] has
// removed something is encoded again. All others keep their original bytes.
type redactor struct {
	entities *entityReader
	caller   *caller
	// decided has the jobs that are known to be in a final state, with the position of their latest fact. A later record
	// may belong to a new job, which has the ID of one that was dropped.
	decided map[string]events.Position
}

func newRedactor(entities *entityReader, c *caller) *redactor {
	return &redactor{entities: entities, caller: c, decided: map[string]events.Position{}}
}

func (x *redactor) event(ctx context.Context, r events.Record) (*operatorv1.Event, error) {
	e := &operatorv1.Event{
		Position: uint64(r.Pos), Stream: r.Stream, Revision: r.Rev, Id: r.ID[:], Type: r.Type, TimeUs: r.Time.UnixMicro(),
		Data: r.Data, Meta: r.Meta,
	}
	if r.IsGap() {
		gap, _, err := transparency.ParseGap(r.Data)
		e.DataJson = fmt.Sprintf(`{"dropped_events":%d}`, gap.Leaves)
		e.Data = nil // The hashes serve only the Merkle tree.
		return e, err
	}
	fact, err := events.Decode(r)
	if errors.Is(err, events.ErrUnknownType) || !rooms.Owns(r.Stream) {
		// A newer version or another application wrote the record. Only an admin gets the raw bytes.
		if !x.caller.SeesUndecided() {
			e.Data = nil
			e.Meta = nil
		}
		return e, nil
	}
	if err != nil {
		return nil, err
	}
	env, err := events.DecodeEnvelope(r)
	if err != nil {
		return nil, err
	}
	record := access.Record{Stream: r.Stream, Fact: fact, Envelope: env}
	hidden, err := x.caller.Redact(record, func(job string) (bool, error) { return x.isFinal(ctx, job, r.Pos) })
	if err != nil {
		return nil, err
	}
	if hidden {
		e.Data, err = proto.Marshal(fact)
		if err != nil {
			return nil, err
		}
		e.Meta, err = proto.Marshal(env)
		if err != nil {
			return nil, err
		}
	}
	e.DataJson, err = toJSON(fact)
	if err != nil {
		return nil, err
	}
	e.MetaJson, err = toJSON(env)
	return e, err
}

// toJSON returns protobuf JSON without the random whitespace that protojson inserts.
func toJSON(m proto.Message) (string, error) {
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return "", err
	}
	var out bytes.Buffer
	if err := json.Compact(&out, text); err != nil {
		return "", err
	}
	return out.String(), nil
}

// isFinal reports whether no further replica of a job will be computed. An open job may be decided while a call
// follows the log, so only final jobs are cached.
func (x *redactor) isFinal(ctx context.Context, job string, at events.Position) (bool, error) {
	if latest, ok := x.decided[job]; ok && at <= latest {
		return true, nil
	}
	u, latest, err := x.entities.jobStateAt(ctx, internalAdmin, job)
	if errors.Is(err, errNotFound) || errors.Is(err, events.ErrBadID) {
		return false, nil
	}
	if err != nil || !secrecy.Ends(u.State) {
		return false, err
	}
	if len(x.decided) >= maxDecided {
		clear(x.decided)
	}
	x.decided[job] = latest
	return true, nil
}
