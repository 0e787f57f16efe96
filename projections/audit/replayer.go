package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// replayer replays the commands of the streams in one partition.
type replayer struct {
	log          *currentStreams
	extent       extent
	entityTypeOf func(string) (actors.Kind, string, bool)
	open         *cache[*streamState]
	// closed remembers the streams that are no longer in open. The key is a hash of the stream
	// name. The value is the next revision shifted left by one bit; the low bit is set if the
	// stream's state is unknown.
	closed map[uint64]uint64
	seed   maphash.Seed
	found  findings
	buf    []byte

	streams, events, commands, undecidable uint64
}

// longStream is the number of records from which a stream is not read again; see streamState.staysOpen. Jobs have fewer.
const longStream = 16

// streamState is the replay state of one stream.
type streamState struct {
	entity       actors.Entity
	next         uint64 // expected revision of the next record
	stateUnknown bool   // the entity's state could not be rebuilt, so its commands cannot be replayed
	// staysOpen is set for a long stream that has continued after its entity was done. Some entities are done after every
	// fact, and reading such a stream again each time would take quadratic time.
	staysOpen bool
	// snapshot is the first fact of a truncated stream until its decision is replayed, and otherwise nil.
	snapshot events.Fact

	// The remaining fields describe the decision whose facts are being read.
	command   events.CommandID
	rules     uint32
	at, count uint32
	facts     []events.Fact // the replayed facts; nil if there is nothing to compare with
	pos       events.Position
}

func (s *streamState) deciding() bool { return s.at < s.count }

func newReplayer(log Streams, opts Options) *replayer {
	j := &replayer{
		log: &currentStreams{log: log, keepsDropped: opts.extent.keepsDropped}, extent: opts.extent,
		entityTypeOf: opts.Rooms, closed: make(map[uint64]uint64), seed: maphash.MakeSeed(),
		found: findings{max: opts.MaxFound},
	}
	j.open = newCache(max(1, opts.MaxOpen/opts.Workers), (*streamState).deciding, j.closeStream)
	return j
}

func (j *replayer) closeStream(name string, s *streamState) {
	mark := s.next << 1
	if s.stateUnknown {
		mark |= 1
	}
	j.closed[maphash.String(j.seed, name)] = mark
}

func (j *replayer) process(ctx context.Context, r *events.Record) error {
	if r.Type == typeEnded {
		j.forget(r)
		return nil
	}
	j.events++
	j.log.at = r.Pos
	s, err := j.openStream(ctx, r)
	if err != nil {
		return err
	}
	if r.Rev != s.next {
		j.found.add(r, Revision, "got revision %d, want %d", r.Rev, s.next)
		s.stateUnknown = true
		s.facts = nil
		s.count = 0
	}
	s.next = r.Rev + 1
	s.pos = r.Pos
	env, err := parseEnvelope(r.Meta)
	switch wrong := env.inconsistency(r.ID); {
	case err != nil:
		j.abandonDecision(s, r, err.Error())
	case wrong != "":
		j.abandonDecision(s, r, wrong)
	default:
		if sum := events.Digest(r.Data); !bytes.Equal(sum[:], env.digest) {
			j.found.add(r, Digest, "the stored bytes hash to %x, but the envelope's digest is %x", sum, env.digest)
		}
		j.checkDecision(s, r, &env)
	}
	if !s.stateUnknown {
		j.fold(s, r)
	}
	s.snapshot = nil
	s.at++
	if s.deciding() {
		return nil
	}
	s.facts = nil
	if !s.stateUnknown && s.entity.Done() && !s.staysOpen {
		j.open.remove(r.Stream)
		j.closeStream(r.Stream, s)
	}
	return nil
}

// forget lets a stream that was dropped begin again.
func (j *replayer) forget(r *events.Record) {
	if s, ok := j.open.get(r.Stream); ok && s.deciding() {
		j.found.add(r, Cut, "the stream is dropped after %d of %d facts of command %s", s.at, s.count, s.command)
	}
	j.open.remove(r.Stream)
	delete(j.closed, maphash.String(j.seed, r.Stream))
}

// acceptTruncation lets a stream begin with r if the horizon may have dropped the earlier revisions.
func (j *replayer) acceptTruncation(r *events.Record, s *streamState) {
	start, ok := catalog.TruncatedBefore(r.Stream)
	if !ok || r.Type != start || r.Rev == 0 || s.stateUnknown {
		return
	}
	announcesDrop := r.Stream == horizonStream && r.Rev < j.extent.base.GetNumber()
	if !announcesDrop && !j.extent.precedes(r.Pos) {
		return
	}
	if r.Type == typeSnapshot { // It has the state from before its own decision, so that decision can be replayed too.
		snapshot, err := events.Decode(*r)
		if err != nil || evolve(s.entity, snapshot) != nil {
			return
		}
		s.snapshot = snapshot
	}
	s.next = r.Rev
}

// openStream returns the state of r's stream. It takes the state from the cache, rebuilds it from
// the log, or creates it.
func (j *replayer) openStream(ctx context.Context, r *events.Record) (*streamState, error) {
	if s, ok := j.open.get(r.Stream); ok {
		return s, nil
	}
	s := &streamState{}
	kind, id, ok := j.entityTypeOf(r.Stream)
	if ok {
		s.entity = kind.Open(id)
	} else {
		s.stateUnknown = true
	}
	hash := maphash.String(j.seed, r.Stream)
	mark, seen := j.closed[hash]
	if seen {
		delete(j.closed, hash)
		s.next = mark >> 1
		s.stateUnknown = s.stateUnknown || mark&1 == 1
		if !s.stateUnknown && r.Rev == s.next {
			if err := j.reload(ctx, r.Stream, s); err != nil {
				return nil, err
			}
		}
	} else {
		j.streams++
		j.acceptTruncation(r, s)
	}
	j.open.put(r.Stream, s)
	return s, nil
}

// reload rebuilds the state of a closed stream from its records.
func (j *replayer) reload(ctx context.Context, name string, s *streamState) error {
	var n uint64
	for e, err := range logread.Deletable(j.log, name).Entries(ctx, events.Span{Limit: int(s.next)}) {
		if err != nil {
			return fmt.Errorf("read %s again: %w", name, err)
		}
		if e.Rev >= s.next || e.Fact == nil || evolve(s.entity, e.Fact) != nil {
			break
		}
		if n == 0 && j.extent.base != nil { // The stream's state is known, so acceptTruncation has seen this record.
			n = e.Rev
		}
		n++
	}
	s.stateUnknown = n != s.next
	s.staysOpen = n >= longStream
	return nil
}

// abandonDecision reports an invalid envelope and discards the decision in progress.
func (j *replayer) abandonDecision(s *streamState, r *events.Record, wrong string) {
	j.found.add(r, Envelope, "%s", wrong)
	s.facts = nil
	s.at = 0
	s.count = 0
}

// checkDecision starts a decision at its first fact, or checks that a later fact continues the
// current decision.
func (j *replayer) checkDecision(s *streamState, r *events.Record, env *envelope) {
	command := r.ID.Command()
	if env.index == 0 {
		if s.deciding() {
			j.found.add(r, Cut, "the decision of command %s ends after %d of %d facts", s.command, s.at, s.count)
		}
		s.command = command
		s.rules = env.rules
		s.at = 0
		s.count = env.count
		s.facts = j.decide(s, r, env)
		return
	}
	switch {
	case !s.deciding():
		j.abandonDecision(s, r, fmt.Sprintf("fact %d of %d appears without the preceding facts", env.index, env.count))
	case command != s.command:
		j.abandonDecision(s, r, fmt.Sprintf("command %s appears in the middle of the decision of %s", command, s.command))
	case env.index != s.at || env.count != s.count:
		j.abandonDecision(s, r, fmt.Sprintf("got fact %d of %d, want %d of %d", env.index, env.count, s.at, s.count))
	case env.rules != s.rules:
		j.abandonDecision(s, r, fmt.Sprintf("rules version %d appears in a decision of version %d", env.rules, s.rules))
	}
}

// decide replays the envelope's command with the recorded rules version. It returns nil if there
// are no facts to compare with the recorded ones.
func (j *replayer) decide(s *streamState, r *events.Record, env *envelope) []events.Fact {
	j.commands++
	if s.stateUnknown {
		j.undecidable++
		return nil
	}
	cmd := new(eventv1.Command)
	if err := proto.Unmarshal(env.command, cmd); err != nil {
		j.found.add(r, Envelope, "the command is malformed")
		return nil
	}
	d, err := decide(s.entity, env.rules, cmd)
	if s.snapshot != nil {
		d.Facts = slices.Insert(d.Facts, 0, s.snapshot)
	}
	switch {
	case errors.Is(err, actors.ErrUndecidable):
		j.undecidable++
		return nil
	case err != nil:
		j.found.add(r, Refused, "rules version %d rejects the recorded command %s: %v", env.rules, commandName(cmd), err)
		return nil
	case len(d.Facts) != int(env.count):
		j.found.add(r, Count, "recorded %d facts, decided %d", env.count, len(d.Facts))
		return nil
	}
	return d.Facts
}

// fold compares the recorded fact with the replayed one and applies it to the stream's state. If
// they differ, it applies the recorded fact, because the log is authoritative.
func (j *replayer) fold(s *streamState, r *events.Record) {
	var decided, f events.Fact
	if s.facts != nil {
		decided = s.facts[s.at]
	}
	if decided != nil && events.TypeOf(decided) == r.Type {
		var err error
		j.buf, err = (proto.MarshalOptions{}).MarshalAppend(j.buf[:0], decided)
		if err == nil && bytes.Equal(j.buf, r.Data) {
			f = decided // equal bytes need no decoding
		}
	}
	if f == nil {
		f = j.compare(r, decided)
		if f == nil {
			s.stateUnknown = true
			return
		}
	}
	if err := evolve(s.entity, f); err != nil {
		j.found.add(r, Fold, "%s: %v", r.Type, err)
		s.stateUnknown = true
	}
}

// compare decodes the recorded fact, reports any difference from decided, and returns the recorded
// fact. It returns nil if the record cannot be decoded.
func (j *replayer) compare(r *events.Record, decided events.Fact) events.Fact {
	recorded, err := events.Decode(*r)
	if err != nil {
		j.found.add(r, Malformed, "%v", err)
		return nil
	}
	if decided == nil {
		return recorded
	}
	if want := events.TypeOf(decided); want != r.Type {
		j.found.add(r, Type, "recorded %s, decided %s", r.Type, want)
	} else if d := firstDifference(recorded, decided); d != "" {
		j.found.add(r, Field, "%s", d)
	}
	return recorded
}

// finish reports the decisions that are incomplete at the end of the log.
func (j *replayer) finish(context.Context) error {
	for name, s := range j.open.sorted() {
		if s.deciding() {
			r := &events.Record{Stream: name, Rev: s.next - 1, Pos: s.pos}
			j.found.add(r, Cut, "the log ends after %d of %d facts of command %s", s.at, s.count, s.command)
		}
	}
	return nil
}

var errPanic = errors.New("panic")

// decide calls e.Decide and converts a panic to an error, because a forged log may contain commands
// that a running system never produces.
func decide(e actors.Entity, rules uint32, cmd *eventv1.Command) (d actors.Decision, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", errPanic, p)
		}
	}()
	return e.Decide(rules, cmd)
}

func evolve(e actors.Entity, f events.Fact) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", errPanic, p)
		}
	}()
	return e.Evolve(f)
}

func commandName(cmd *eventv1.Command) string {
	m := cmd.ProtoReflect()
	if f := m.WhichOneof(m.Descriptor().Oneofs().ByName("kind")); f != nil {
		return string(f.Name())
	}
	return "(no kind)"
}
