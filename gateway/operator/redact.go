package operator

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxDecided is the maximum size of a redactor's cache of decided jobs.
const maxDecided = 4096

// redactor converts log records to events that the caller may see. Admins get the original bytes.
// For all other callers, the results of an undecided job and the answer of an open ringer are
// removed from the fact and the envelope, which are then encoded again. Viewers never get a
// program's standard error. Not even admins get the hashes of tokens.
type redactor struct {
	entities *entityReader
	caller   *caller
	decided  map[string]bool // jobs known to be in a final state
}

func newRedactor(entities *entityReader, c *caller) *redactor {
	return &redactor{entities: entities, caller: c, decided: map[string]bool{}}
}

func (x *redactor) event(ctx context.Context, r events.Record) (*operatorv1.Event, error) {
	e := &operatorv1.Event{
		Position: uint64(r.Pos), Stream: r.Stream, Revision: r.Rev, Id: r.ID[:], Type: r.Type, TimeUs: r.Time.UnixMicro(),
		Data: r.Data, Meta: r.Meta,
	}
	fact, err := events.Decode(r)
	if errors.Is(err, events.ErrUnknownType) || !rooms.Owns(r.Stream) {
		// A newer version or another application wrote the record. Only an admin gets the raw bytes.
		if !x.caller.hasRole(byAdmin) {
			e.Data, e.Meta = nil, nil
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
	hidden, err := x.mustHide(ctx, r.Stream, fact, env)
	if err != nil {
		return nil, err
	}
	if hidden {
		secrecy.Cut(fact, env.Command)
	}
	if secrecy.CutTokenHashes(fact, env) || hidden || !x.caller.hasRole(submitters) && secrecy.CutStderr(fact, env.Command) {
		if e.Data, err = proto.Marshal(fact); err != nil {
			return nil, err
		}
		if e.Meta, err = proto.Marshal(env); err != nil {
			return nil, err
		}
	}
	if e.DataJson, err = toJSON(fact); err != nil {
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

// mustHide reports whether a record contains data that the caller must not see yet.
func (x *redactor) mustHide(ctx context.Context, stream string, fact events.Fact, env *eventv1.Envelope) (bool, error) {
	if x.caller.hasRole(byAdmin) || !secrecy.Holds(fact, env.GetCommand()) {
		return false, nil
	}
	job := secrecy.JobOf(stream)
	if job == "" {
		return true, nil
	}
	if x.decided[job] {
		return false, nil
	}
	u, err := x.entities.jobState(ctx, &caller{role: Admin}, job)
	if errors.Is(err, errNotFound) || errors.Is(err, events.ErrBadID) {
		return true, nil
	}
	if err != nil {
		return true, err
	}
	if !secrecy.Ends(u.State) {
		return true, nil
	}
	if len(x.decided) >= maxDecided {
		clear(x.decided)
	}
	x.decided[job] = true
	return false, nil
}
