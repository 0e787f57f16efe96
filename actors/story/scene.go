package story

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxSteps limits the number of commands that one command may cause, so that entities that send
// commands in an endless loop fail their test.
const maxSteps = 1000

// A Scene runs several entities together, as the host would. It delivers the commands that they
// send to each other and manages their timers. All other effects are written to the transcript and
// collected in Effects. Every decision is checked for the invariants of [Decide].
type Scene struct {
	t     TB
	kinds map[string]actors.Kind

	AtUs       int64              // current time, initially Start
	Effects    []actors.Effect    // all effects so far except Tell, Arm and Disarm
	streams    map[string]*stream // the simulated log, which survives Crash
	loaded     map[actors.Address]actors.Entity
	timers     map[actors.Address]actors.Arm
	queue      []actors.Tell
	transcript strings.Builder
}

type stream struct{ facts []events.Fact }

// NewScene returns a Scene for entities of the given types.
func NewScene(t TB, kinds ...actors.Kind) *Scene {
	s := &Scene{
		t: t, AtUs: Start, kinds: make(map[string]actors.Kind), streams: make(map[string]*stream),
		loaded: make(map[actors.Address]actors.Entity), timers: make(map[actors.Address]actors.Arm),
	}
	for _, k := range kinds {
		s.kinds[k.Prefix()] = k
	}
	return s
}

// Do sends a command to an entity, then delivers all resulting commands until none is left. It
// returns the first entity's reply.
func (s *Scene) Do(to actors.Address, cmd proto.Message) (reply any, err error) {
	s.t.Helper()
	reply, err = s.step(to, Command(s.AtUs, cmd))
	s.deliverQueued()
	return reply, err
}

// Pass advances the time by us microseconds and fires the timers that become due, earliest first.
func (s *Scene) Pass(us int64) {
	s.t.Helper()
	end := s.AtUs + us
	for range maxSteps {
		to, arm, ok := s.nextDeadline()
		if !ok || arm.AtUs > end {
			s.AtUs = end
			return
		}
		s.AtUs = max(s.AtUs, arm.AtUs)
		delete(s.timers, to)
		s.logf("%s: deadline", to.Stream())
		_, err := s.Do(to, withTime(arm.Command, s.AtUs))
		if err != nil {
			s.logf("  refused: %v", err)
		}
	}
	s.t.Fatalf("timers keep firing without end:\n%s", s.Transcript())
}

// Crash discards the loaded entities and their timers, and keeps the log.
func (s *Scene) Crash() {
	s.loaded = make(map[actors.Address]actors.Entity)
	s.timers = make(map[actors.Address]actors.Arm)
}

// Transcript returns the transcript of everything that happened since the previous call.
func (s *Scene) Transcript() string {
	text := s.transcript.String()
	s.transcript.Reset()
	return text
}

// State returns an entity's state, replayed from its facts.
func (s *Scene) State(of actors.Address) any {
	return Replay(s.t, s.kind(of), of.ID, s.History(of)).State()
}

// History returns an entity's facts.
func (s *Scene) History(of actors.Address) []events.Fact {
	if p := s.streams[of.Stream()]; p != nil {
		return p.facts
	}
	return nil
}

// Deadline returns the time at which an entity's timer fires, in microseconds, and whether it has
// one.
func (s *Scene) Deadline(of actors.Address) (atUs int64, ok bool) {
	arm, ok := s.timers[of]
	return arm.AtUs, ok
}

func (s *Scene) deliverQueued() {
	s.t.Helper()
	for n := 0; len(s.queue) > 0; n++ {
		if n == maxSteps {
			s.t.Fatalf("entities send commands in an endless loop:\n%s", s.Transcript())
		}
		tell := s.queue[0]
		s.queue = s.queue[1:]
		if _, err := s.step(tell.To, withTime(tell.Command, s.AtUs)); err != nil {
			s.logf("  refused: %v", err)
		}
	}
}

func (s *Scene) step(to actors.Address, cmd *eventv1.Command) (any, error) {
	s.t.Helper()
	e := s.load(to)
	d, err := Decide(s.t, s.kind(to), to.ID, e, s.History(to), cmd)
	if err != nil {
		return nil, err
	}
	if len(d.Facts) > 0 {
		p := s.streams[to.Stream()]
		if p == nil {
			p = new(stream)
			s.streams[to.Stream()] = p
		}
		p.facts = append(p.facts, d.Facts...)
	}
	for _, f := range d.Facts {
		s.logf("%s: %s", to.Stream(), Sketch(f))
	}
	s.applyEffects(to, d.Effects)
	return d.Reply, nil
}

func (s *Scene) load(to actors.Address) actors.Entity {
	s.t.Helper()
	if e := s.loaded[to]; e != nil {
		return e
	}
	e := Replay(s.t, s.kind(to), to.ID, s.History(to))
	s.loaded[to] = e
	if len(s.History(to)) > 0 {
		s.logf("%s: loaded", to.Stream())
		s.applyEffects(to, e.React(nil))
	}
	return e
}

func (s *Scene) applyEffects(from actors.Address, effects []actors.Effect) {
	for _, effect := range effects {
		s.logf("  > %s", SketchEffect(effect))
		switch x := effect.(type) {
		case actors.Tell:
			s.queue = append(s.queue, x)
		case actors.Arm:
			s.timers[from] = x
		case actors.Disarm:
			delete(s.timers, from)
		default:
			s.Effects = append(s.Effects, effect)
		}
	}
}

// nextDeadline returns the earliest timer. Ties are broken by stream name, so that a scene is
// deterministic.
func (s *Scene) nextDeadline() (to actors.Address, arm actors.Arm, ok bool) {
	var due []actors.Address
	for a := range s.timers {
		due = append(due, a)
	}
	if len(due) == 0 {
		return to, arm, false
	}
	to = slices.MinFunc(due, func(a, b actors.Address) int {
		return cmp.Or(cmp.Compare(s.timers[a].AtUs, s.timers[b].AtUs), strings.Compare(a.Stream(), b.Stream()))
	})
	return to, s.timers[to], true
}

func (s *Scene) kind(of actors.Address) actors.Kind {
	k := s.kinds[of.Room]
	if k == nil {
		s.t.Fatalf("the scene has no entity type %q", of.Room)
	}
	return k
}

func (s *Scene) logf(format string, args ...any) { fmt.Fprintf(&s.transcript, format+"\n", args...) }

func withTime(cmd *eventv1.Command, atUs int64) *eventv1.Command {
	cmd = proto.CloneOf(cmd)
	cmd.AtUs = atUs
	return cmd
}
