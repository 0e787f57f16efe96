package horizon_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/projections/audit/audittest"
	"github.com/shardy-network/orchestrator/projections/tenants"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var quiet = slog.New(slog.DiscardHandler)

// A scene is a deployment whose history is dropped. whole keeps every event, as a backup does.
type scene struct {
	*audittest.World
	t       *testing.T
	horizon *horizon.Horizon
	policy  horizon.Policy
	whole   []events.Record
}

func run(t *testing.T, test func(*scene)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{World: audittest.New(t), t: t}
		s.horizon = horizon.New(s.Log, quiet)
		s.policy.Limit = horizon.Limit{Before: time.Now().AddDate(1, 0, 0), Position: math.MaxUint64, Leaves: math.MaxUint64}
		test(s)
	})
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) read(log events.Log, after events.Position) (all []events.Record) {
	for r, err := range log.ReadAll(s.t.Context(), after, events.Filter{}) {
		s.must(err)
		all = append(all, r)
	}
	return all
}

// settle makes drops until two steps in a row have found nothing.
func (s *scene) settle() {
	s.t.Helper()
	for idle := 0; idle < 2; idle++ {
		s.whole = append(s.whole, s.read(s.Log, events.Position(len(s.whole)))...)
		moved, err := s.horizon.Step(s.t.Context(), s.policy)
		s.must(err)
		if moved != nil {
			idle = -1
		}
	}
}

// record appends facts that no entity of the world has decided.
func (s *scene) record(to actors.Address, facts ...events.Fact) {
	head, err := s.Log.Head(s.t.Context())
	s.must(err)
	origin := events.Origin{ID: events.NewCommandID(fmt.Append(nil, head)), Command: new(eventv1.Command), Rules: actors.Rules}
	drafts, err := events.Encode(origin, facts)
	s.must(err)
	_, err = s.Log.Append(s.t.Context(), to.Stream(), events.Any, drafts...)
	s.must(err)
}

func (s *scene) verified(change func(*eventv1.JobSpec)) actors.Address {
	id := s.Submitted(func(c *eventv1.SubmitJob) {
		if change != nil {
			change(c.Spec)
		}
	})
	s.Work()
	return actors.JobAddress(id)
}

func (s *scene) delete(all ...actors.Address) {
	for _, at := range all {
		if at.Room == actors.PipelineType {
			s.record(at, new(eventv1.ContentDeleted))
			continue
		}
		s.Do(at, &eventv1.Command{Kind: &eventv1.Command_DeleteContent{DeleteContent: &eventv1.DeleteContent{
			Deleted: &eventv1.ContentDeleted{Deletion: deletion.Address(1).ID, By: "test"},
		}}})
	}
}

func (s *scene) pipeline(name string) actors.Address {
	at := actors.PipelineAddress(events.DeriveEntityID([]byte(name)))
	s.record(at, new(eventv1.PipelineSubmitted), new(eventv1.PipelineCompleted))
	return at
}

// want makes the drops that are possible, and checks which of the entities are left.
func (s *scene) want(left bool, all ...actors.Address) {
	s.t.Helper()
	s.settle()
	for _, at := range all {
		exists, err := logread.Optional(s.Log, at.Stream()).Exists(s.t.Context())
		if err != nil || exists != left {
			s.t.Errorf("%s exists: %t (%v), want %t", at.Stream(), exists, err, left)
		}
	}
}

const stays, gone = true, false

func TestOnlyDeletedWorkIsDropped(t *testing.T) {
	run(t, func(s *scene) {
		retained, deleted := s.verified(nil), s.verified(nil)
		open := actors.JobAddress(s.Submit(true))
		s.delete(deleted)
		s.want(stays, retained, actors.SlotAddress(retained.ID, 1), open)
		s.want(gone, deleted, actors.SlotAddress(deleted.ID, 0), actors.SlotAddress(deleted.ID, 1))
	})
}

func TestEveryLimitHoldsTheHorizon(t *testing.T) {
	for name, limit := range map[string]func(*horizon.Limit, events.Record){
		"time":     func(l *horizon.Limit, last events.Record) { l.Before = last.Time },
		"position": func(l *horizon.Limit, last events.Record) { l.Position = last.Pos - 1 },
		"leaves":   func(l *horizon.Limit, last events.Record) { l.Leaves = uint64(last.Pos - 1) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(s *scene) {
				old, recent := s.verified(nil), s.verified(nil)
				s.delete(old)
				time.Sleep(time.Second)
				s.delete(recent)
				unlimited := s.policy.Limit
				limit(&s.policy.Limit, s.Records()[len(s.Records())-1])
				s.want(gone, old)
				s.want(stays, recent)
				s.policy.Limit = unlimited
				s.want(gone, recent)
			})
		})
	}
}

func TestJobsWaitForTheirPipelinesAndPipelinesForTheirJobs(t *testing.T) {
	run(t, func(s *scene) {
		own, reuser := s.pipeline("own"), s.pipeline("reuser")
		inPipeline := func(spec *eventv1.JobSpec) { spec.Pipeline = own.ID }
		plain, reused := s.verified(inPipeline), s.verified(inPipeline)
		s.record(reused, &eventv1.VerdictReused{Pipeline: reuser.ID}, new(eventv1.ContentDeleted))
		s.delete(plain)
		s.want(stays, own, plain, reused)
		s.delete(own)
		s.want(gone, plain)
		s.want(stays, own, reused)
		s.horizon = horizon.New(s.Log, quiet) // A restart loses the waiting candidates.
		s.want(stays, own, reused)
		s.delete(reuser)
		s.want(gone, own, reused, reuser)
	})
}

func TestUnpaidAndUnerasedJobsWait(t *testing.T) {
	run(t, func(s *scene) {
		var input [32]byte
		unpaid, free := s.verified(nil), s.verified(nil)
		unerased := s.verified(func(spec *eventv1.JobSpec) { input = [32]byte(spec.Input.Sha256) })
		s.delete(unpaid, unerased, free)
		s.policy.Unpaid = func(_ context.Context, jobs []string) (found []bool, _ error) {
			for _, id := range jobs {
				found = append(found, id == unpaid.ID)
			}
			return found, nil
		}
		s.policy.AwaitErasure = func(_ context.Context, sums [][32]byte) (found []bool, _ error) {
			for _, sum := range sums {
				found = append(found, sum == input)
			}
			return found, nil
		}
		s.want(gone, free)
		s.want(stays, unpaid, unerased)
		s.policy.Unpaid = nil
		s.policy.AwaitErasure = nil
		s.want(gone, unpaid, unerased)
	})
}

func TestUploadsGoWithTheirLastClaim(t *testing.T) {
	run(t, func(s *scene) {
		at := actors.Address{Room: actors.ContentType, ID: strings.Repeat("ab", sha256.Size)}
		s.record(at, &eventv1.ContentClaimed{Owner: "a"}, &eventv1.ContentClaimed{Owner: "b"}, &eventv1.ClaimReleased{Owner: "a"})
		s.want(stays, at)
		s.record(at, &eventv1.ClaimReleased{Owner: "b"})
		s.want(gone, at)
	})
}

func TestDeletionsGoInOrderUpToOneThatMustBeRetried(t *testing.T) {
	run(t, func(s *scene) {
		for number := range uint64(3) {
			s.record(deletion.Address(number+1), &eventv1.DeletionRequested{Number: number + 1}, new(eventv1.DeletionFinished))
		}
		s.record(deletion.Address(4), &eventv1.DeletionRequested{Number: 4})
		postponed := map[string]string{deletion.Address(2).Stream(): deletion.Address(2).Stream()}
		s.policy.Postponed = func(context.Context) (map[string]string, error) { return postponed, nil }
		s.want(gone, deletion.Address(1))
		s.want(stays, deletion.Address(2), deletion.Address(3))
		clear(postponed)
		s.want(gone, deletion.Address(3))
		s.want(stays, deletion.Address(4))
		if base, err := logread.Horizon(t.Context(), s.Log); base.GetDroppedDeletions() != 3 {
			t.Errorf("the base counts %d dropped deletions (%v), want 3", base.GetDroppedDeletions(), err)
		}
	})
}

func TestVisitorsGoAndOtherWorkersKeepTheirStanding(t *testing.T) {
	run(t, func(s *scene) {
		visit := func(i int, facts ...events.Fact) actors.Address {
			key := audittest.Public(s.Workers[i])
			at := actors.WorkerAddress(key)
			s.record(at, &eventv1.WorkerRegistered{Key: key}, new(eventv1.WorkerConnected))
			s.record(at, append(facts, new(eventv1.WorkerDisconnected))...)
			return at
		}
		agreed := &eventv1.ReliabilityChanged{Delta: &eventv1.Tally{Agreed: 1}}
		visitor, returned := visit(0), visit(1)
		s.record(returned, new(eventv1.WorkerConnected))
		contributor := visit(2, agreed)
		liar := visit(3, &eventv1.ReliabilityChanged{Delta: &eventv1.Tally{Contradicted: 1}})
		banned := visit(4, new(eventv1.WorkerBanned), &eventv1.WorkerSnapshotTaken{Banned: true})
		veteran := visit(5, agreed, &eventv1.WorkerSnapshotTaken{Record: &eventv1.Tally{Agreed: 1}}, agreed)
		s.want(gone, visitor)
		s.want(stays, returned, contributor, liar, banned, veteran)
		for at, want := range map[actors.Address]uint64{banned: 0, veteran: 3} {
			if first, _, err := logread.Required(s.Log, at.Stream()).First(t.Context()); first.Rev != want {
				t.Errorf("%s begins at revision %d (%v), want %d", at.Stream(), first.Rev, err, want)
			}
		}
		state, err := logread.Fold(t.Context(), logread.Required(s.Log, veteran.Stream()), worker.State{}, worker.Evolve)
		if state.Record.Agreed != 2 {
			t.Errorf("the truncated worker has %d agreed results (%v), want 2", state.Record.Agreed, err)
		}
	})
}

func TestADropAfterAnotherMembersStartsAgain(t *testing.T) {
	run(t, func(s *scene) {
		first, second := s.horizon, horizon.New(s.Log, quiet)
		for _, h := range []*horizon.Horizon{first, second, first} {
			s.horizon = h
			at := s.verified(nil)
			s.delete(at)
			s.want(gone, at)
		}
	})
}

// hashes returns the subtrees of all leaves of a log, as if they were one gap.
func (s *scene) hashes(records []events.Record, signed map[uint64]bool) transparency.Gap {
	var all transparency.Gap
	for _, r := range records {
		if !r.IsGap() {
			all.AddRecord(&r, signed[uint64(all.End()+1)])
			continue
		}
		gap, _, err := transparency.ParseGap(r.Data)
		s.must(err)
		if gap.First != all.End() {
			s.t.Fatalf("a gap begins at leaf %d, after %d leaves", gap.First, all.End())
		}
		all.AddGap(gap)
	}
	return all
}

func (s *scene) usage(log events.Log) tenants.Status {
	u, err := tenants.OpenUsage(s.t.Context(), "", log, quiet)
	s.must(err)
	records := s.read(log, u.Position())
	filter := u.Filter()
	records = slices.DeleteFunc(records, func(r events.Record) bool { return !filter.Match(r.Stream, r.Type) })
	s.must(u.Apply(s.t.Context(), records, 0))
	return u.Status("acme")
}

// replayed returns a log that has got the whole history. If repeat is set, it repeats the drops as a restore does.
func (s *scene) replayed(repeat bool) events.Log {
	log := memlog.New()
	h := horizon.New(log, quiet)
	for _, r := range s.whole {
		if repeat && r.Type == "HorizonMoved" {
			s.must(h.Repeat(s.t.Context(), r))
			continue
		}
		_, err := log.Append(s.t.Context(), r.Stream, events.Any, r.Draft)
		s.must(err)
	}
	return log
}

func TestDropsKeepTheTreeAndTheTotalsAndCanBeRepeated(t *testing.T) {
	for seed := range soaktest.Size[uint64](2, 5, 50) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			run(t, func(s *scene) { dropAtRandom(s, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func dropAtRandom(s *scene, rng *rand.Rand) {
	signed := map[uint64]bool{}
	for range 20 {
		signed[1+rng.Uint64N(1500)] = true
	}
	s.policy.Signed = func(_ context.Context, first, last uint64) ([]uint64, error) {
		return slices.DeleteFunc(slices.Sorted(maps.Keys(signed)), func(n uint64) bool { return n < first || n > last }), nil
	}
	var retained []actors.Address
	for range 150 {
		retained = append(retained, s.verified(nil))
		for len(retained) > 0 && rng.IntN(2) == 0 {
			i := rng.IntN(len(retained))
			s.delete(retained[i])
			retained = slices.Delete(retained, i, i+1)
		}
		if rng.IntN(40) == 0 {
			s.horizon = horizon.New(s.Log, quiet)
		}
		if rng.IntN(10) == 0 {
			s.settle()
		}
	}
	s.want(stays, retained...)
	remaining := s.read(s.Log, 0)
	if got, want := s.hashes(remaining, signed), s.hashes(s.whole, signed); !reflect.DeepEqual(got, want) {
		s.t.Errorf("the remaining log has other subtrees than the whole one")
	}
	if got, want := s.usage(s.Log), s.usage(s.replayed(false)); got.Total != want.Total || got.Total.Verified != 150 {
		s.t.Errorf("the rebuilt usage is %+v, want %+v", got.Total, want.Total)
	}
	if !reflect.DeepEqual(s.read(s.replayed(true), 0), remaining) {
		s.t.Errorf("repeating the drops gives another log")
	}
	s.delete(retained...)
	s.want(gone, retained...)
	s.delete(s.verified(nil))
	s.settle()
	if left := s.read(s.Log, 0); len(left) > 6 {
		s.t.Errorf("%d records are left of a log without work", len(left))
	}
}

func TestRepeatRefusesAFactOfAnotherHistory(t *testing.T) {
	run(t, func(s *scene) {
		s.delete(s.verified(nil))
		s.settle()
		moved := s.whole[len(s.whole)-1]
		s.whole = s.whole[:len(s.whole)-2]
		log := s.replayed(false).(*memlog.Log)
		if err := horizon.New(log, quiet).Repeat(t.Context(), moved); !errors.Is(err, events.ErrCorrupt) {
			t.Errorf("got %v, want an error for a corrupt history", err)
		}
	})
}
