package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
)

// A chainLog is a member's connection to the log on which a test can disturb the batches of chains.
type chainLog struct {
	*logLink
	mu      sync.Mutex
	around  func(send func() ([]events.Outcome, error)) ([]events.Outcome, error) // nil sends the batch undisturbed
	batches [][]string                                                            // the types of the events of each batch
	direct  atomic.Int64                                                          // the synchronous appends
}

func (l *chainLog) disturb(around func(send func() ([]events.Outcome, error)) ([]events.Outcome, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.around = around
}

// hold keeps all batches from reaching the log until release is called.
func (l *chainLog) hold() (release func()) {
	released := make(chan struct{})
	l.disturb(func(send func() ([]events.Outcome, error)) ([]events.Outcome, error) {
		<-released
		return send()
	})
	return func() { close(released) }
}

func (l *chainLog) AppendAll(ctx context.Context, parts ...events.Batch) ([]events.Appended, error) {
	l.direct.Add(1)
	return l.logLink.AppendAll(ctx, parts...)
}

func (l *chainLog) AppendChains(ctx context.Context, appends []events.Chained) ([]events.Outcome, error) {
	var types []string
	for _, a := range appends {
		for _, d := range a.Parts[1].Events {
			types = append(types, d.Type)
		}
	}
	l.mu.Lock()
	around := l.around
	l.batches = append(l.batches, types)
	l.mu.Unlock()
	send := func() ([]events.Outcome, error) { return l.logLink.AppendChains(ctx, appends) }
	if around == nil {
		return send()
	}
	return around(send)
}

// onChains runs a test on a cluster of two members. The first one owns all shards and has two workers.
func onChains(t *testing.T, test func(u *testCluster, p *testMember, log *chainLog)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var logs []*chainLog
		u := newTestCluster(t, 2, func(c *Config) {
			logs = append(logs, &chainLog{logLink: c.Fence.(*logLink)})
			c.Fence = logs[len(logs)-1]
		})
		time.Sleep(time.Second)
		p, other := u.members[0], u.members[1]
		p.host.Place(allTo(p, other))
		other.host.Place(allTo(p, p))
		p.worker(0, 64)
		p.worker(1, 64)
		time.Sleep(3 * time.Second)
		test(u, p, logs[0])
		u.close()
	})
}

// submitNew submits a job as one with a random ID, and returns a channel for the outcome.
func (p *testMember) submitNew(n int) (string, <-chan any) {
	id, cmd := submission(n)
	outcome := make(chan any, 2)
	p.host.TellNew(actors.JobAddress(id), cmd, func(reply any, err error) {
		if err != nil {
			reply = err
		}
		outcome <- reply
	})
	return id, outcome
}

// writers returns the members that have written the streams of jobs and slots, in the order of their events.
func (u *testCluster) writers() (nodes []string) {
	for r, err := range u.log.ReadAll(u.t.Context(), 0, events.Filter{Streams: []string{"job-", "assignment-"}}) {
		e, decodeErr := events.DecodeEnvelope(r)
		if err := errors.Join(err, decodeErr); err != nil {
			u.t.Fatal(err)
		}
		nodes = append(nodes, e.Node)
	}
	return nodes
}

func TestChainRunsAheadButNothingLeavesEarly(t *testing.T) {
	onChains(t, func(u *testCluster, p *testMember, log *chainLog) {
		t := u.t
		release := log.hold()
		id, outcome := p.submitNew(1)
		time.Sleep(time.Second)
		if stats, err := p.host.Stats(t.Context()); err != nil || stats.Dispatch.InFlight != 2 {
			t.Errorf("the dispatcher did not run ahead: %+v, %v", stats.Dispatch, err)
		}
		if len(outcome) > 0 || len(p.tasks()) > 0 {
			t.Errorf("%d replies and %d tasks have left before the sync", len(outcome), len(p.tasks()))
		}
		release()
		if reply, ok := (<-outcome).(job.SubmitReply); !ok || reply.Existing {
			t.Errorf("reply %+v", reply)
		}
		synctest.Wait()
		release = log.hold()
		for _, task := range p.tasks() {
			p.finish(task, "right")
		}
		time.Sleep(time.Second)
		if len(p.decided) > 0 {
			t.Error("an observer was told of the verdict before the sync")
		}
		release()
		u.waitVerified([]string{id})
		<-p.decided
		// Each half of the job needs the batch that was held, and one for everything that followed from it.
		if len(log.batches) > 4 || log.direct.Load() > 0 {
			t.Errorf("batches %v, and %d synchronous appends", log.batches, log.direct.Load())
		}
	})
}

// A member loses its shards while it has results in flight, from which it has already derived a verdict. The results must
// reach the new owner, and the derived commands must not.
func TestFencedChainPassesItsRequestsOn(t *testing.T) {
	onChains(t, func(u *testCluster, p *testMember, log *chainLog) {
		t, next := u.t, u.members[1]
		id, outcome := p.submitNew(1)
		<-outcome
		synctest.Wait()
		before := len(u.writers())
		release := log.hold()
		for _, task := range p.tasks() {
			p.finish(task, "right")
		}
		second, outcome := p.submitNew(2)
		time.Sleep(time.Second)
		next.host.Place(allTo(next, p))
		time.Sleep(3 * time.Second)
		release()
		synctest.Wait()
		if len(p.decided) > 0 || len(outcome) > 0 || len(p.tasks()) != 2 || len(u.writers()) != before {
			t.Errorf("facts that were fenced had effects: %d verdicts, %d replies, %d tasks", len(p.decided), len(outcome), len(p.tasks()))
		}
		p.host.Place(allTo(next, next))
		if reply, ok := (<-outcome).(job.SubmitReply); !ok || reply.Existing {
			t.Errorf("reply %+v", reply)
		}
		time.Sleep(5 * time.Second)
		for _, task := range p.tasks()[2:] {
			p.finish(task, "right")
		}
		u.waitVerified([]string{id, second})
		if late := u.writers()[before:]; slices.Contains(late, p.address) {
			t.Errorf("writers after the takeover: %v", late)
		}
		checkResultsPrecedeVotes(u)
	})
}

// checkResultsPrecedeVotes checks that at no point of the log the jobs have counted more results than the slots have.
func checkResultsPrecedeVotes(u *testCluster) {
	ahead := 0
	for _, typ := range eventTypes(u.t, u.log, events.Filter{Types: []string{"ResultReturned", "ReplicaReturned"}}) {
		if ahead++; typ == "ReplicaReturned" {
			ahead -= 2
		}
		if ahead < 0 {
			u.t.Fatal("a job has recorded a result that its slot has not")
		}
	}
}

// A job that was submitted as new exists already. The dispatches that were derived from the wrong guess must vanish.
func TestConflictReloadsTheShard(t *testing.T) {
	onChains(t, func(u *testCluster, p *testMember, log *chainLog) {
		t := u.t
		id, outcome := p.submitNew(1)
		<-outcome
		synctest.Wait()
		for _, task := range p.tasks() {
			p.finish(task, "right")
		}
		u.waitVerified([]string{id})
		before := len(u.writers())
		release := log.hold()
		_, outcome = p.submitNew(1)
		time.Sleep(time.Second)
		release()
		if reply, ok := (<-outcome).(job.SubmitReply); !ok || !reply.Existing {
			t.Errorf("reply %+v", reply)
		}
		time.Sleep(5 * time.Second)
		stats, err := p.host.Stats(t.Context())
		if err != nil || stats.Dispatch.InFlight+stats.Dispatch.WaitingSlots > 0 || len(p.tasks()) != 2 || len(u.writers()) != before {
			t.Errorf("the wrong guess left traces: %+v, %d tasks, %v", stats.Dispatch, len(p.tasks()), err)
		}
		if !p.host.Near(actors.JobAddress(id)) {
			t.Error("the shard was not taken back")
		}
	})
}

// A duplicate with a derived ID is normal, and must not cost the shard.
func TestDuplicateSubmissionKeepsTheShard(t *testing.T) {
	onChains(t, func(u *testCluster, p *testMember, _ *chainLog) {
		p.onDeliver = func(task actors.Task) { p.finish(task, "right") }
		u.waitVerified([]string{p.submit(1)})
		p.submit(1)
		if stats, err := p.host.Stats(u.t.Context()); err != nil || stats.Fenced > 0 {
			u.t.Errorf("%d broken chains, %v", stats.Fenced, err)
		}
	})
}

// The answers to batches are lost, before or after the log has written them. Callers learn of the outage at once, and
// every job continues exactly once afterwards.
func TestChainSurvivesLostAnswers(t *testing.T) {
	for _, written := range []bool{false, true} {
		t.Run(fmt.Sprint("written=", written), func(t *testing.T) {
			onChains(t, func(u *testCluster, p *testMember, log *chainLog) {
				t := u.t
				p.onDeliver = func(task actors.Task) { p.finish(task, "right") }
				log.disturb(func(send func() ([]events.Outcome, error)) ([]events.Outcome, error) {
					time.Sleep(time.Millisecond)
					if written {
						_, _ = send()
					}
					return nil, events.ErrUnavailable
				})
				id, outcome := p.submitNew(1)
				if err, _ := (<-outcome).(error); !errors.Is(err, events.ErrUnavailable) {
					t.Errorf("outcome %v", err)
				}
				time.Sleep(10 * time.Second)
				if len(p.tasks()) > 0 {
					t.Error("a task was delivered without an answer of the log")
				}
				log.disturb(nil)
				<-p.decided
				u.waitVerified([]string{id})
				if len(p.tasks()) != 2 || len(outcome) > 0 {
					t.Errorf("%d tasks, and %d further replies", len(p.tasks()), len(outcome))
				}
			})
		})
	}
}

// A batch is written, its answer is lost, and the log comes back read-only for a while. Its refusals say nothing about the
// first try, whose effects must still run.
func TestChainSurvivesDenialOfARepeat(t *testing.T) {
	onChains(t, func(u *testCluster, p *testMember, log *chainLog) {
		p.onDeliver = func(task actors.Task) { p.finish(task, "right") }
		var first []events.Outcome
		log.disturb(func(send func() ([]events.Outcome, error)) ([]events.Outcome, error) {
			time.Sleep(time.Millisecond)
			if first == nil {
				first, _ = send()
				return nil, events.ErrUnavailable
			}
			return slices.Repeat([]events.Outcome{{Err: events.ErrDenied}}, len(first)), nil
		})
		id, _ := p.submitNew(1)
		time.Sleep(10 * time.Second)
		log.disturb(nil)
		u.waitVerified([]string{id})
		if stats, err := p.host.Stats(u.t.Context()); err != nil || stats.Fenced > 0 {
			u.t.Errorf("%d broken chains, %v", stats.Fenced, err)
		}
	})
}

// The old owner of a shard finishes its appends before it lets the new one go ahead, so a planned move fences nothing.
func TestHandoverWaitsForTheChain(t *testing.T) {
	onChains(t, func(u *testCluster, p *testMember, log *chainLog) {
		t, next := u.t, u.members[1]
		p.onDeliver = func(task actors.Task) { p.finish(task, "right") }
		release := log.hold()
		id, outcome := p.submitNew(1)
		synctest.Wait()
		p.host.Place(allTo(next, next))
		v := allTo(next, p)
		v.Before = slices.Repeat([]string{p.address}, 16)
		next.host.Place(v)
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		time.Sleep(time.Millisecond)
		if p.host.HandedOver(ctx) == nil {
			t.Error("the shards were handed over with appends in flight")
		}
		release()
		if _, ok := (<-outcome).(job.SubmitReply); !ok {
			t.Error("the submission failed")
		}
		u.waitVerified([]string{id})
		if stats, err := p.host.Stats(t.Context()); err != nil || stats.Fenced > 0 {
			t.Errorf("%d broken chains, %v", stats.Fenced, err)
		}
	})
}
