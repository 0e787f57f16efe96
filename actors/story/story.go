// Package story provides Given/When/Then tests for entity types: given some facts, when a command
// arrives, then certain facts, replies and effects follow.
//
// Every step also checks the invariants that all entity types share: Decide does not modify its
// state, facts survive encoding, and replaying the facts yields the same state as the live entity
// has. The package is only for tests, and no production code imports it.
//
// It also imitates a resumable module, for tests of segments in virtual time (segmenttest.go).
//
// This package is not offered to other programs, and may change in any release.
package story

import (
	"errors"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Start is the time of a story's commands, in microseconds, unless [Story.At] sets another.
const Start = int64(1_700_000_000_000_000)

// TB is the subset of testing.TB that this package needs. A *rapid.T also implements it.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
}

// A Story is a Given/When/Then test of one entity. Most methods return the Story, so that calls can
// be chained.
type Story struct {
	t       testing.TB
	kind    actors.Kind
	id      string
	entity  actors.Entity
	at      int64
	history []events.Fact

	unchecked bool // whether the outcome of the last command is still unchecked
	err       error
	facts     []events.Fact
	effects   []actors.Effect
	reply     any
}

// Of starts a Story for the entity with the given type and ID.
func Of(t testing.TB, kind actors.Kind, id string) *Story {
	t.Helper()
	s := &Story{t: t, kind: kind, id: id, entity: kind.Open(id), at: Start}
	t.Cleanup(s.failIfRefused)
	return s
}

// Given applies facts to the entity as its history.
func (s *Story) Given(facts ...events.Fact) *Story {
	s.t.Helper()
	s.failIfRefused()
	for _, f := range facts {
		if err := s.entity.Evolve(roundTrip(s.t, f)); err != nil {
			s.t.Fatalf("given %s: %v", Sketch(f), err)
		}
	}
	s.history = append(s.history, facts...)
	return s
}

// At sets the time of the commands that follow, in microseconds after Start.
func (s *Story) At(us int64) *Story {
	s.at = Start + us
	return s
}

// When sends the entity a command. The argument is either an [eventv1.Command] or the message of a
// command, which is wrapped with the story's current time.
func (s *Story) When(cmd proto.Message) *Story {
	s.t.Helper()
	s.failIfRefused()
	step, err := Decide(s.t, s.kind, s.id, s.entity, s.history, Command(s.at, cmd))
	s.unchecked, s.err, s.facts, s.effects, s.reply = true, err, step.Facts, step.Effects, step.Reply
	s.history = append(s.history, step.Facts...)
	return s
}

// Then expects exactly these facts.
func (s *Story) Then(want ...events.Fact) *Story {
	s.t.Helper()
	s.requireAccepted()
	s.requireEqual("facts", want, s.facts)
	return s
}

// ThenTypes expects facts of exactly these types. It is for tests in which their content does not
// matter.
func (s *Story) ThenTypes(want ...string) *Story {
	s.t.Helper()
	s.requireAccepted()
	got := make([]string, len(s.facts))
	for i, f := range s.facts {
		got[i] = events.TypeOf(f)
	}
	s.requireEqual("fact types", want, got)
	return s
}

// Refuses expects the command to fail with an error that matches want according to errors.Is.
func (s *Story) Refuses(want error) *Story {
	s.t.Helper()
	s.unchecked = false
	if !errors.Is(s.err, want) {
		s.t.Fatalf("want refusal %q, got %v with %s", want, s.err, SketchAll(s.facts))
	}
	return s
}

// Effects expects exactly these effects, in this order.
func (s *Story) Effects(want ...actors.Effect) *Story {
	s.t.Helper()
	s.requireAccepted()
	s.requireEqual("effects", want, s.effects)
	return s
}

// Replies expects this reply.
func (s *Story) Replies(want any) *Story {
	s.t.Helper()
	s.requireAccepted()
	s.requireEqual("reply", want, s.reply)
	return s
}

// Nothing expects neither facts nor effects.
func (s *Story) Nothing() *Story {
	s.t.Helper()
	return s.Then().Effects()
}

// Reloaded expects the entity to return these effects when it has just been loaded from the story's
// facts.
func (s *Story) Reloaded(want ...actors.Effect) *Story {
	s.t.Helper()
	s.failIfRefused()
	s.requireEqual("effects after loading", want, s.entity.React(nil))
	return s
}

// IsDone expects the entity's Done method to return want.
func (s *Story) IsDone(want bool) *Story {
	s.t.Helper()
	if got := s.entity.Done(); got != want {
		s.t.Fatalf("done: want %v, got %v", want, got)
	}
	return s
}

// State returns the entity's state.
func (s *Story) State() any { return s.entity.State() }

// Outcome returns the result of the last command, for tests whose next step depends on it.
func (s *Story) Outcome() (actors.Decision, error) {
	s.unchecked = false
	return actors.Decision{Facts: s.facts, Effects: s.effects, Reply: s.reply}, s.err
}

// History returns all facts so far.
func (s *Story) History() []events.Fact { return s.history }

func (s *Story) failIfRefused() {
	s.t.Helper()
	if s.unchecked && s.err != nil {
		s.unchecked = false
		s.t.Fatalf("unexpected refusal: %v", s.err)
	}
}

func (s *Story) requireAccepted() {
	s.t.Helper()
	s.failIfRefused()
	s.unchecked = false
}

func (s *Story) requireEqual(label string, want, got any) {
	s.t.Helper()
	if d := diff(want, got); d != "" {
		s.t.Fatalf("%s (-want +got):\n%s", label, d)
	}
}

// Decide runs one command on an entity and checks the invariants of all entity types: deciding does
// not modify the state or the command, the facts survive encoding, and the replayed entity equals
// the live one. It applies the facts to the entity. The returned decision contains all effects: its
// own if it has no facts, and otherwise those of React.
func Decide(
	t TB, kind actors.Kind, id string, e actors.Entity, history []events.Fact, cmd *eventv1.Command,
) (actors.Decision, error) {
	t.Helper()
	replayed := Replay(t, kind, id, history)
	original := proto.Clone(cmd)
	d, err := e.Decide(actors.Rules, cmd)
	if !proto.Equal(original, cmd) {
		t.Fatalf("Decide changed its command: %s", Sketch(cmd))
	}
	if delta := diff(replayed.State(), e.State()); delta != "" {
		t.Fatalf("Decide changed its state, or replay differs (-replayed +live):\n%s", delta)
	}
	if err != nil {
		if len(d.Facts) > 0 || len(d.Effects) > 0 {
			t.Fatalf("a refusal (%v) came with facts or effects", err)
		}
		return d, err
	}
	if len(d.Facts) > 0 && len(d.Effects) > 0 {
		t.Fatalf("a decision with facts has effects of its own: %s", SketchAll(d.Facts))
	}
	for _, f := range d.Facts {
		again := roundTrip(t, f)
		if err := e.Evolve(f); err != nil {
			t.Fatalf("evolve %s: %v", Sketch(f), err)
		}
		if err := replayed.Evolve(again); err != nil {
			t.Fatalf("replay %s: %v", Sketch(f), err)
		}
	}
	if delta := diff(replayed.State(), e.State()); delta != "" {
		t.Fatalf("replay differs from live (-replayed +live):\n%s", delta)
	}
	if len(d.Facts) > 0 {
		d.Effects = e.React(d.Facts)
	}
	return d, nil
}

// Replay opens an entity and applies the facts to it, encoding and decoding each one first.
func Replay(t TB, kind actors.Kind, id string, history []events.Fact) actors.Entity {
	t.Helper()
	e := kind.Open(id)
	for _, f := range history {
		if err := e.Evolve(roundTrip(t, f)); err != nil {
			t.Fatalf("replay %s: %v", Sketch(f), err)
		}
	}
	return e
}

// Command wraps the message of a command in an [eventv1.Command] with the given time. If msg
// already is one, it is returned unchanged.
func Command(atUs int64, msg proto.Message) *eventv1.Command {
	if c, ok := msg.(*eventv1.Command); ok {
		return c
	}
	c := &eventv1.Command{AtUs: atUs}
	fields := c.ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); f.Message().FullName() == msg.ProtoReflect().Descriptor().FullName() {
			c.ProtoReflect().Set(f, protoValue(msg))
			return c
		}
	}
	panic("not the message of a command: " + string(msg.ProtoReflect().Descriptor().Name()))
}

func roundTrip(t TB, f events.Fact) events.Fact {
	t.Helper()
	data, err := proto.Marshal(f)
	if err != nil {
		t.Fatalf("encode %s: %v", Sketch(f), err)
	}
	again, err := events.Decode(events.Record{Draft: events.Draft{Type: events.TypeOf(f), Data: data}})
	if err != nil {
		t.Fatalf("decode %s: %v", Sketch(f), err)
	}
	return again
}

func diff(want, got any) string {
	exportAll := cmp.Exporter(func(reflect.Type) bool { return true })
	// Transforming messages takes most of a story's time, and is needed only to describe a difference.
	if cmp.Equal(want, got, cmp.Comparer(proto.Equal), emptyIsNil, exportAll) {
		return ""
	}
	return cmp.Diff(want, got, protocmp.Transform(), emptyIsNil, exportAll)
}
