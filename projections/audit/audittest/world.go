// Package audittest builds small, valid event logs for audit tests, and provides the means to forge
// them.
//
// It is deterministic: it uses no sockets, clocks or random numbers.
//
// This package is not offered to other programs, and may change in any release.
package audittest

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A World is a miniature orchestrator. It runs the entities' decision code against an in-memory
// log, with simulated workers that sign their results.
type World struct {
	Log      *memlog.Log
	Workers  []ed25519.PrivateKey
	Tasks    []actors.Task        // delivered and not yet answered
	Referees []actors.Referee     // requested and not yet answered
	Reports  []actors.SettleChunk // sent by jobs, and not yet passed to their pipelines
	Blobs    map[[32]byte][]byte
	Draw     func(s *job.State) *eventv1.Draw // supplies draws for jobs with an allowance

	t          testing.TB
	nowUs      int64
	count      uint64
	entities   map[actors.Address]*entityState
	nextWorker int
	slots      map[string]map[uint32]int // by job and slot, the index in Workers of the slot's latest worker
	queue      []actors.Effect
}

type entityState struct {
	entity actors.Entity
	next   uint64
}

// New returns a World with 16 workers and an empty log.
func New(t testing.TB) *World {
	w := &World{t: t, Log: memlog.New(), nowUs: 1_700_000_000_000_000, entities: map[actors.Address]*entityState{}, slots: map[string]map[uint32]int{}, Blobs: map[[32]byte][]byte{}}
	for i := range 16 {
		w.Workers = append(w.Workers, ed25519.NewKeyFromSeed(slices.Repeat([]byte{byte(i + 1)}, 32)))
	}
	return w
}

// Public returns the public key of k.
func Public(k ed25519.PrivateKey) []byte { return k.Public().(ed25519.PublicKey) }

// Blob stores data and returns a reference to it.
func (w *World) Blob(data []byte) *eventv1.BlobRef {
	sum := sha256.Sum256(data)
	w.Blobs[sum] = data
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(data))}
}

// Get implements audit.Blobs.
func (w *World) Get(_ context.Context, sum [32]byte) ([]byte, error) {
	data, ok := w.Blobs[sum]
	if !ok {
		return nil, events.ErrNotFound
	}
	return data, nil
}

// Spec returns a job spec with a unique input.
func (w *World) Spec() *eventv1.JobSpec {
	w.count++
	return &eventv1.JobSpec{
		Module: slices.Repeat([]byte{7}, 32), Input: w.Blob(binary.BigEndian.AppendUint64(nil, w.count)), FuelLimit: 1_000_000,
		Kind: eventv1.JobKind_JOB_KIND_STANDARD, MinTier: 1, Tenant: "acme",
	}
}

// Rules returns the default policy for test jobs. It requires signatures if attest is set.
func Rules(attest bool) *eventv1.JobPolicy {
	return &eventv1.JobPolicy{
		Redundancy: 2, Margin: 2, MaxReplicas: 5, MaxAttempts: 3, AckTimeoutMs: 5000, MinExecutionTimeoutMs: 10_000,
		MaxExecutionTimeoutMs: 3_600_000, ExecutionSlack: 4, RequireAttestation: attest,
		Referee: eventv1.RefereeMode_REFEREE_MODE_ON_NO_QUORUM,
	}
}

// Submit submits a job with the default policy and returns its ID.
func (w *World) Submit(attest bool) string {
	w.count++
	id := events.DeriveEntityID(binary.BigEndian.AppendUint64(nil, w.count))
	w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: w.Spec(), Policy: Rules(attest)}}})
	return id
}

// Do executes a command, and then its effects until none are left.
func (w *World) Do(to actors.Address, cmd *eventv1.Command) {
	w.execute(to, cmd)
	for len(w.queue) > 0 {
		e := w.queue[0]
		w.queue = w.queue[1:]
		switch e := e.(type) {
		case actors.Tell:
			w.execute(e.To, e.Command)
		case actors.Seek:
			for _, slot := range e.Slots {
				w.dispatch(e, slot)
			}
		case actors.Deliver:
			w.Tasks = append(w.Tasks, e.Task)
		case actors.SettleChunk:
			w.Reports = append(w.Reports, e)
		case actors.Referee:
			w.Referees = append(w.Referees, e)
		}
	}
}

func (w *World) execute(to actors.Address, cmd *eventv1.Command) {
	w.nowUs += 1000
	cmd.AtUs = w.nowUs
	l := w.entities[to]
	if l == nil {
		kind, ok := rooms.Of(to.Room)
		if !ok {
			w.t.Fatalf("unknown entity type %q", to.Room)
		}
		l = &entityState{entity: kind.Open(to.ID)}
		w.entities[to] = l
	}
	if s, ok := l.entity.Look().(*job.State); ok && cmd.GetRecordReplica() != nil {
		if _, closes := s.Closes(cmd); closes {
			cmd.GetRecordReplica().Draw = w.Draw(s)
		}
	}
	d, err := l.entity.Decide(actors.Rules, cmd)
	if err != nil {
		return // a rejected command writes nothing
	}
	w.queue = append(w.queue, d.Effects...)
	if len(d.Facts) == 0 {
		return
	}
	w.count++
	drafts, err := events.Encode(events.Origin{
		ID: events.NewCommandID(binary.BigEndian.AppendUint64(nil, w.count)), Command: cmd, Node: "n", Rules: actors.Rules,
	}, d.Facts)
	if err != nil {
		w.t.Fatal(err)
	}
	want := events.Absent
	if l.next > 0 {
		want = events.At(l.next - 1)
	}
	if _, err := w.Log.Append(context.Background(), to.Stream(), want, drafts...); err != nil {
		w.t.Fatal(err)
	}
	l.next += uint64(len(drafts))
	for _, f := range d.Facts {
		if err := l.entity.Evolve(f); err != nil {
			w.t.Fatal(err)
		}
	}
	w.queue = append(w.queue, l.entity.React(d.Facts)...)
}

// dispatch assigns a slot to the worker that the seed selects from a rotating list of candidates.
// The latest workers of the job's other slots are excluded.
func (w *World) dispatch(s actors.Seek, slot uint32) {
	head, err := w.Log.Head(context.Background())
	if err != nil {
		w.t.Fatal(err)
	}
	var list [][]byte
	slots := w.slots[s.Job]
	if slots == nil {
		slots = map[uint32]int{}
		w.slots[s.Job] = slots
	}
	delete(slots, slot)
	had := slices.Collect(maps.Values(slots))
	for n := 0; n < len(w.Workers) && len(list) < 3; n++ {
		if i := w.nextWorker % len(w.Workers); !slices.Contains(had, i) {
			list = append(list, Public(w.Workers[i])[:8])
		}
		w.nextWorker++
	}
	if len(list) == 0 {
		return // the slot keeps waiting
	}
	seed := dispatch.Seed(uint64(head), s.Job, slot, 0)
	picked := list[dispatch.Pick(seed, len(list))]
	i := slices.IndexFunc(w.Workers, func(k ed25519.PrivateKey) bool { return string(Public(k)[:8]) == string(picked) })
	slots[slot] = i
	w.queue = append(w.queue, actors.Tell{To: actors.SlotAddress(s.Job, slot), Command: &eventv1.Command{
		Kind: &eventv1.Command_DispatchSlot{DispatchSlot: &eventv1.DispatchSlot{
			Worker: Public(w.Workers[i]), Group: string('a' + rune(i)), AckTimeoutMs: 5000, ExecutionTimeoutMs: 10_000, MaxAttempts: 3,
			Candidates: list, Seed: seed[:], Head: uint64(head),
		}},
	}})
}

// Key returns the private key of the worker that holds t.
func (w *World) Key(t actors.Task) ed25519.PrivateKey {
	return w.Workers[slices.IndexFunc(w.Workers, func(k ed25519.PrivateKey) bool { return string(Public(k)) == string(t.Worker) })]
}

// Ack acknowledges a task.
func (w *World) Ack(t actors.Task) {
	w.Do(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_AckTask{AckTask: &eventv1.AckTask{Token: t.Token}}})
}

// SpecOf returns the spec of the job that t belongs to.
func (w *World) SpecOf(t actors.Task) *eventv1.JobSpec {
	return w.entities[actors.JobAddress(t.Job)].entity.State().(job.State).Spec
}

// Answer submits output as the result of t, signed by its worker. If change is not nil, it modifies
// the command after signing.
func (w *World) Answer(t actors.Task, output string, change func(*eventv1.ReturnResult)) {
	spec := w.SpecOf(t)
	out := w.Blob([]byte(output))
	s := proof.Statement{
		Job: t.Job, Slot: t.Slot, Token: t.Token, Module: [32]byte(spec.Module), Input: [32]byte(spec.Input.Sha256),
		Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 500, Output: [32]byte(out.Sha256),
	}
	c := &eventv1.ReturnResult{Token: t.Token, Status: s.Status, Output: out, Fuel: s.Fuel, Attestation: s.Sign(w.Key(t))}
	if change != nil {
		change(c)
	}
	w.Do(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: c}})
}

// Take removes the i-th task from Tasks and returns it.
func (w *World) Take(i int) actors.Task {
	t := w.Tasks[i]
	w.Tasks = slices.Delete(w.Tasks, i, i+1)
	return t
}

// Work completes all outstanding tasks with the correct result.
func (w *World) Work() {
	for len(w.Tasks) > 0 {
		t := w.Take(0)
		w.Ack(t)
		w.Answer(t, "out of "+t.Job, nil)
	}
}

// Expire advances the clock and fires the acknowledgement timeout of t.
func (w *World) Expire(t actors.Task) {
	w.nowUs += 6_000_000
	w.Do(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_ExpireAck{ExpireAck: &eventv1.ExpireAck{Attempt: t.Attempt}}})
}

// Refereed answers all outstanding referee requests with the correct result.
func (w *World) Refereed() {
	for len(w.Referees) > 0 {
		r := w.Referees[0]
		w.Referees = w.Referees[1:]
		w.Do(actors.JobAddress(r.Job), &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: &eventv1.RecordReferee{
			Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: eventv1.ResultStatus_RESULT_STATUS_OK,
			Output: w.Blob([]byte("out of " + r.Job)), Fuel: 500,
		}}})
	}
}

// Refute answers the next referee request with a partial run that refutes every wrong result.
func (w *World) Refute() {
	r := w.Referees[0]
	w.Referees = w.Referees[1:]
	c := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED, Detail: "1 workgroup of 1024"}
	for _, x := range r.Candidates {
		if right := w.Blob([]byte("out of " + r.Job)); !bytes.Equal(x.Output.Sha256, right.Sha256) {
			c.RefutedSlots = append(c.RefutedSlots, x.Slots...)
		}
	}
	slices.Sort(c.RefutedSlots)
	w.Do(actors.JobAddress(r.Job), &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: c}})
}

// Records returns all records of the log.
func (w *World) Records() []events.Record {
	var all []events.Record
	for r, err := range w.Log.ReadAll(context.Background(), 0, events.Filter{}) {
		if err != nil {
			w.t.Fatal(err)
		}
		all = append(all, r)
	}
	return all
}

// Forged is a read-only log of arbitrary records. Only Read and ReadAll may be called.
type Forged struct {
	events.Log
	All []events.Record
}

// ReadAll yields the matching records of All.
func (f Forged) ReadAll(_ context.Context, after events.Position, only events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for _, r := range f.All {
			if only.Match(r.Stream, r.Type) && r.Pos > after && !yield(r, nil) {
				return
			}
		}
	}
}

// Read yields the records of All that belong to the named stream.
func (f Forged) Read(_ context.Context, name string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		n := 0
		for _, r := range f.All {
			if r.Stream != name || r.Rev < span.From {
				continue
			}
			if n++; !yield(r, nil) || n == span.Limit {
				return
			}
		}
		if n == 0 {
			yield(events.Record{}, events.ErrNotFound)
		}
	}
}

// CopyTo appends the World's records to log, one decision per append. Positions are preserved if
// log is empty and numbers its records consecutively.
func (w *World) CopyTo(log events.Log) {
	all := w.Records()
	for i := 0; i < len(all); {
		n := i + 1
		for n < len(all) && all[n].Stream == all[i].Stream && all[n].ID.Command() == all[i].ID.Command() {
			n++
		}
		want := events.Absent
		if all[i].Rev > 0 {
			want = events.At(all[i].Rev - 1)
		}
		var drafts []events.Draft
		for _, r := range all[i:n] {
			drafts = append(drafts, r.Draft)
		}
		if _, err := log.Append(context.Background(), all[i].Stream, want, drafts...); err != nil {
			w.t.Fatal(err)
		}
		i = n
	}
}
