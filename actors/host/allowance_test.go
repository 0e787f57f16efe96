package host

import (
	"bytes"
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// withAllowance configures a host with a referee and an allowance span of 100 jobs.
// submitWithAllowance then allows one wrong result in ten.
func withAllowance(c *Config) {
	p := policy.Default()
	p.Allowance = &eventv1.AllowancePolicy{Span: 100}
	c.Policy = func() *eventv1.Policy { return p }
	c.Rooms, c.Referee, c.RingerKey = rooms.Of, honestReferee{}, []byte("secret")
}

func (f *fixture) submitWithAllowance(n int) string {
	f.t.Helper()
	id, cmd := submission(n)
	p := cmd.GetSubmitJob().Policy
	p.Referee, p.MaxWrongPerMillion = eventv1.RefereeMode_REFEREE_MODE_ON_NO_QUORUM, 100_000
	if _, err := f.host.Do(context.Background(), actors.JobAddress(id), cmd); err != nil {
		f.t.Fatal(err)
	}
	return id
}

func (f *fixture) allowanceAt(at actors.Address) allowance.State {
	f.t.Helper()
	state, _, err := f.host.Inspect(f.t.Context(), at)
	if err != nil {
		f.t.Fatal(err)
	}
	return state.(allowance.State)
}

// Earlier releases have recorded the balances with the keys. Every start lists them all, so that older facts can go.
func TestBalancesAreCarriedOver(t *testing.T) {
	t.Parallel()
	log := memlog.New()
	spent := &eventv1.Allowance{Tenant: "idle", MaxWrongPerMillion: 100_000, Balances: []int64{0, 1, 2}}
	for start := range 2 {
		f := newFixture(t, log, withAllowance)
		f.onDeliver = func(task actors.Task) { f.finish(task, "right") }
		f.host.Start(t.Context(), Open{})
		a := f.host.checks.Allowances
		if start == 0 {
			note := &eventv1.Command_NoteAllowance{NoteAllowance: &eventv1.NoteAllowance{Accounts: []*eventv1.Allowance{spent}}}
			if _, err := f.host.Do(t.Context(), a.Address(), &eventv1.Command{Kind: note}); err != nil {
				t.Fatal(err)
			}
		}
		f.addWorkers(2)
		f.submitWithAllowance(start)
		<-f.decided
		f.close()
		listed := 0
		err := logread.Required(log, a.BalancesAddress().Stream()).CatchUp(t.Context(), 0, func(e logread.Entry) error {
			for _, account := range e.Fact.(*eventv1.AllowanceNoted).Accounts {
				if proto.Equal(account, spent) {
					listed++
				}
			}
			return nil
		})
		if err != nil || listed != start+1 {
			t.Fatalf("after %d starts, the account is listed %d times: %v", start+1, listed, err)
		}
	}
}

// When all workers return the same wrong result, the accepted ones stay within the allowance, also
// across a restart.
func TestAllowanceHoldsWhenAllWorkersCollude(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	const jobs = 300
	log := memlog.New()
	wrong, submitted := 0, 0
	run := func() (left allowance.State) {
		f := newFixture(t, log, withAllowance)
		f.onDeliver = func(task actors.Task) { f.finish(task, "wrong") }
		f.host.Start(t.Context(), Open{})
		f.addWorkers(2)
		for range jobs {
			submitted++
			id := f.submitWithAllowance(submitted)
			<-f.decided
			switch s := f.state(id); {
			case s.Phase != job.Verified:
				t.Fatalf("job is %v", s.Phase)
			case s.Verdict.Basis == eventv1.VerdictBasis_VERDICT_BASIS_QUORUM:
				wrong++
			case len(s.Verdict.Contradicted) != 2:
				t.Errorf("the referee contradicted slots %v, want two", s.Verdict.Contradicted)
			}
		}
		f.close()
		left = f.allowanceAt(f.host.checks.Allowances.Address())
		left.Accounts = f.allowanceAt(f.host.checks.Allowances.BalancesAddress()).Accounts
		return left
	}
	first, second := run(), run()
	if wrong == 0 || wrong > jobs*2/10*2 { // Twice the mean is five standard deviations.
		t.Errorf("%d wrong results of %d were accepted, want about a tenth", wrong, 2*jobs)
	}
	if first.Openings != 1 || second.Openings != 2 || len(second.Accounts) != 1 || second.Accounts[0].Balances[0] > 2*allowance.Wrong {
		t.Errorf("unexpected allowance states after the two runs: %v and %v", first, second)
	}
	checkDraws(t, log)
}

// forEachFact calls each with every fact of type F in the log, and its record.
func forEachFact[F events.Fact](t *testing.T, log events.Log, each func(events.Record, F)) {
	t.Helper()
	var f F
	for r, err := range log.ReadAll(t.Context(), 0, events.Filter{Types: []string{events.TypeOf(f)}}) {
		if err != nil {
			t.Fatal(err)
		}
		fact, err := events.Decode(r)
		if err != nil {
			t.Fatal(err)
		}
		each(r, fact.(F))
	}
}

// checkDraws verifies the draws and placement seeds of the first key, as an auditor would.
func checkDraws(t *testing.T, log events.Log) {
	t.Helper()
	var key allowance.Key
	forEachFact(t, log, func(_ events.Record, f *eventv1.DrawsOpened) { copy(key[:], f.LastKey) })
	draws, placed := 0, 0
	forEachFact(t, log, func(r events.Record, _ *eventv1.ReplicaReturned) {
		env, err := events.DecodeEnvelope(r)
		if err != nil {
			t.Fatal(err)
		}
		d := env.Command.GetRecordReplica().GetDraw()
		if d.GetOpening() != 1 {
			return
		}
		draws++
		if want, _ := key.Number(r.Stream[len("job-"):], 1); d.Number != want {
			t.Fatalf("the draw of %s does not match the key", r.Stream)
		}
	})
	forEachFact(t, log, func(r events.Record, d *eventv1.AssignmentDispatched) {
		if d.Opening != 1 {
			return
		}
		placed++
		id, slot, err := actors.ParseSlotID(r.Stream[len("assignment-"):])
		if want := key.Seed(d.Head, id, slot, 0); err != nil || !bytes.Equal(d.Seed, want[:]) {
			t.Fatalf("the seed of %s does not match the key: %v", r.Stream, err)
		}
	})
	if draws < 250 || placed < 500 || key == (allowance.Key{}) {
		t.Errorf("%d draws and %d placements use the published key, want at least 250 and 500", draws, placed)
	}
}

// Jobs without an allowance cause no allowance events and no checks.
func TestNothingIsRecordedWithoutAnAllowance(t *testing.T) {
	t.Parallel()
	f := newFixture(t, memlog.New(), withAllowance)
	f.answerTasks()
	f.host.Start(t.Context(), Open{})
	f.addWorkers(2)
	f.submit(1)
	<-f.decided
	f.close()
	if got := eventTypes(t, f.log, events.Filter{Types: []string{"DrawsOpened", "AllowanceNoted", "RefereeRequested"}}); len(got) > 0 {
		t.Errorf("the log has %v, want none of these", got)
	}
}

// TestPlacementsWaitForTheDrawKey delays the append that commits to the key. The first job must wait for it, but for no
// longer than maxKeyWait.
func TestPlacementsWaitForTheDrawKey(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		delay       time.Duration
		wantTasks   int    // delivered during the delay
		wantOpening uint32 // number of the random key that seeds the placements; 0 if there is none
	}{{maxKeyWait / 2, 0, 1}, {2 * maxKeyWait, 2, 0}} {
		inBubble(t, actors.AllowanceType+"-", withAllowance, func(f *fixture, log *heldLog) {
			log.hold()
			f.addWorkers(2)
			f.submitWithAllowance(1)
			time.Sleep(c.delay)
			if n := len(f.tasks()); n != c.wantTasks {
				f.t.Errorf("%d tasks were delivered within %v, want %d", n, c.delay, c.wantTasks)
			}
			log.release()
			time.Sleep(maxKeyWait / 4)
			if n := len(f.tasks()); n != 2 {
				f.t.Errorf("%d tasks were delivered after the key was committed, want 2", n)
			}
			forEachFact(f.t, log, func(_ events.Record, d *eventv1.AssignmentDispatched) {
				if d.Opening != c.wantOpening {
					f.t.Errorf("delay %v: a placement used key %d, want %d", c.delay, d.Opening, c.wantOpening)
				}
			})
		})
	}
}
