package job_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func lateness() *eventv1.Lateness {
	return &eventv1.Lateness{Worker: key(1), ElapsedMs: 3000, UsualMs: 1000, Groups: 8}
}

func spareFor(slot uint32) *eventv1.OpenSpare {
	return &eventv1.OpenSpare{LateSlot: slot, Lateness: lateness()}
}

func spareOpened(slot, late uint32) *eventv1.SpareOpened {
	return &eventv1.SpareOpened{Slot: slot, LateSlot: late, Lateness: lateness()}
}

func TestOpenSpare(t *testing.T) {
	early, unmeasured := spareFor(0), spareFor(0)
	early.Lateness.ElapsedMs--
	unmeasured.Lateness.Groups = 0
	story.Of(t, &job.EntityType, id).Given(submitted()).
		When(early).Refuses(job.ErrInvalid).
		When(unmeasured).Refuses(job.ErrInvalid).
		When(&eventv1.OpenSpare{}).Refuses(job.ErrInvalid).
		When(spareFor(2)).Refuses(job.ErrNoSlot).
		When(spareFor(0)).Then(spareOpened(2, 0)).
		When(spareFor(0)).Nothing().
		When(spareFor(2)).Then(spareOpened(3, 2)).
		When(spareFor(3)).Refuses(job.ErrNoSpare).
		When(replicaCommand(1, "a")).Then(replicaFact(1, "a")).
		When(spareFor(1)).Refuses(job.ErrSlotClosed)

	waits := submitted()
	waits.Policy.WaitForStragglers = true
	story.Of(t, &job.EntityType, id).Given(waits).When(spareFor(0)).Refuses(job.ErrNoSpare)
}

func TestAbandonedSpareDoesNotPreventTheNextWave(t *testing.T) {
	abandoned := &eventv1.ReplicaFailed{Slot: 2, Reason: noEligibleWorker}
	story.Of(t, &job.EntityType, id).Given(submitted(), spareOpened(2, 0), abandoned, replicaFact(0, "a")).
		When(replicaCommand(1, "b")).ThenTypes("ReplicaReturned", "ConsensusMismatch", "WaveOpened")
	story.Of(t, &job.EntityType, id).Given(submitted(), spareOpened(2, 0), abandoned, &eventv1.ReplicaFailed{Slot: 0, Reason: exhausted}).
		When(replicaCommand(1, "b")).ThenTypes("ReplicaReturned", "RefereeRequested")
}

// The draw for an allowance must depend only on the results that vote.
func TestOutrankedResultDoesNotAffectTheDraw(t *testing.T) {
	first := submitted()
	first.Policy.MaxWrongPerMillion = 1000
	s := story.Replay(t, &job.EntityType, id, []proto.Message{first, spareOpened(2, 0), replicaFact(0, "a"), replicaFact(1, "a")}).State().(job.State)
	c, closes := s.Closes(story.Command(story.Start, replicaCommand(2, "b")))
	if !closes || c.Disputed || len(c.Workers) != 2 {
		t.Errorf("closes is %v with %+v, want two workers that agree", closes, c)
	}
}

// A race holds a job whose slot 0 has the spares 2 and 3. It delivers the commands between the
// entities in random order, and now and then loses them all, as a crash does.
type race struct {
	t        *testing.T
	entities map[actors.Address]actors.Entity
	pending  []actors.Tell
}

func (r *race) do(to actors.Address, cmd *eventv1.Command) {
	e := r.entities[to]
	d, err := e.Decide(actors.Rules, cmd)
	if err != nil {
		return
	}
	for _, f := range d.Facts {
		if err := e.Evolve(f); err != nil {
			r.t.Fatal(err)
		}
	}
	if len(d.Facts) > 0 {
		d.Effects = e.React(d.Facts)
	}
	r.send(d.Effects)
}

func (r *race) send(effects []actors.Effect) {
	for _, e := range effects {
		if tell, ok := e.(actors.Tell); ok {
			r.pending = append(r.pending, tell)
		}
	}
}

// runRace lets the given slots return their results, and returns the job's state when no command is
// left.
func runRace(t *testing.T, seed uint64, results map[uint32]string) job.State {
	to := actors.JobAddress(id)
	r := &race{t: t, entities: map[actors.Address]actors.Entity{to: job.EntityType.Open(id)}}
	for _, cmd := range []proto.Message{&eventv1.SubmitJob{Spec: spec(), Policy: standardPolicy()}, spareFor(0), spareFor(2)} {
		r.do(to, story.Command(story.Start, cmd))
	}
	for n := range uint32(6) {
		slot, dispatchSeed := actors.SlotAddress(id, n), bytes.Repeat([]byte{1}, assignment.SeedSize)
		r.entities[slot] = assignment.EntityType.Open(slot.ID)
		if n < 4 {
			r.do(slot, story.Command(story.Start, &eventv1.DispatchSlot{
				Worker: key(byte(n + 1)), AckTimeoutMs: 1, ExecutionTimeoutMs: 1, MaxAttempts: 1, Seed: dispatchSeed,
			}))
		}
		if text, ok := results[n]; ok {
			r.do(slot, story.Command(story.Start, &eventv1.ReturnResult{Token: assignment.Token(dispatchSeed, 1), Status: 1, Output: blob(text), Fuel: 5}))
		}
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	for step := 0; len(r.pending) > 0; step++ {
		if step > 1000 {
			t.Fatalf("seed %d: the entities send commands without end", seed)
		}
		if step < 20 && rng.IntN(8) == 0 {
			r.pending = nil
			r.send(r.entities[to].React(nil))
			continue
		}
		i := rng.IntN(len(r.pending))
		next := r.pending[i]
		r.pending = slices.Delete(r.pending, i, i+1)
		r.do(next.To, next.Command)
	}
	return r.entities[to].State().(job.State)
}

func TestSparesVoteIndependentlyOfArrivalOrder(t *testing.T) {
	for _, c := range []struct {
		name    string
		results map[uint32]string
		want    string
	}{
		{"the late slot has the vote", map[uint32]string{0: "a", 1: "a", 2: "b", 3: "b"}, "verified, wave 1, 0 open, votes [0 1]"},
		{"the late slot ends its spares", map[uint32]string{0: "a", 1: "a"}, "verified, wave 1, 0 open, votes [0 1]"},
		{"the first spare has the vote", map[uint32]string{1: "a", 2: "a", 3: "b"}, "verified, wave 1, 0 open, votes [1 2]"},
		{"the second spare has the vote", map[uint32]string{1: "a", 3: "a"}, "verified, wave 1, 0 open, votes [1 3]"},
		{"a spare that differs opens a wave", map[uint32]string{1: "a", 2: "b", 3: "a"}, "open, wave 2, 2 open, votes [1 2]"},
		{"rivals do not outvote the other slot", map[uint32]string{0: "b", 2: "b", 3: "b"}, "open, wave 1, 1 open, votes [0]"},
	} {
		for seed := range uint64(100) {
			s := runRace(t, seed, c.results)
			var votes []int
			for n, slot := range s.Slots {
				if slot.Phase == job.SlotReturned {
					votes = append(votes, n)
				}
			}
			if got := fmt.Sprintf("%v, wave %d, %d open, votes %v", s.Phase, s.Wave, s.Pending, votes); got != c.want {
				t.Fatalf("%s, seed %d: %s; want %s", c.name, seed, got, c.want)
			}
		}
	}
}
