package liveness

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/audit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// idleViolations lists every reason why the system is not idle.
func (s *simulation) idleViolations() []string {
	problems := s.openWork()
	connections, loads := map[string]int{}, []int{}
	for _, n := range s.nodes {
		p := n.process.Load()
		if !p.serving.Load() {
			problems = append(problems, n.name+" does not serve")
			continue
		}
		problems = append(problems, s.leftovers(p, connections)...)
		loads = append(loads, p.gateway.Stats().Sessions)
	}
	for _, w := range s.workers {
		if held := w.run.Load().agent.Stats().Held; held > 0 || connections[w.name] != 1 {
			problems = append(problems, fmt.Sprintf("%s holds %d tasks and has %d sessions", w.name, held, connections[w.name]))
		}
	}
	if len(loads) > 0 && slices.Max(loads)-slices.Min(loads) > 1 {
		problems = append(problems, fmt.Sprintf("the workers are not spread evenly: %v", loads))
	}
	return problems
}

// openWork lists the jobs and pipelines in the log that have not ended, and the accepted ones that are not in the log.
func (s *simulation) openWork() (problems []string) {
	open := map[string]bool{}
	begins, ends := []string{"JobSubmitted", "PipelineSubmitted", "PipelineResumed"},
		[]string{"TaskVerified", "JobDeadLettered", "JobCancelled", "PipelineCompleted", "PipelineFailed", "PipelineCancelled"}
	for _, r := range s.records(events.Filter{Types: slices.Concat(begins, ends)}) {
		open[r.Stream] = slices.Contains(begins, r.Type)
	}
	for stream, is := range open {
		if is {
			problems = append(problems, stream+" is open")
		}
	}
	for to := range s.accepted.Range {
		if _, known := open[to.(actors.Address).Stream()]; !known {
			problems = append(problems, to.(actors.Address).Stream()+" was accepted and is not in the log")
		}
	}
	slices.Sort(problems)
	return problems
}

// leftovers lists the state and resources that a process still holds. It adds each worker's
// sessions to connections.
func (s *simulation) leftovers(p *process, connections map[string]int) (problems []string) {
	stats, err := p.host.Stats(s.t.Context())
	if err != nil {
		return []string{fmt.Sprintf("%s: %v", p.address, err)}
	}
	expect := func(what string, got, want int) {
		if got != want {
			problems = append(problems, fmt.Sprintf("%s: %s: %d, want %d", p.address, what, got, want))
		}
	}
	credits, gw := 0, p.gateway.Stats()
	for _, w := range s.workers {
		if asked, held, connected := p.gateway.Live(w.public()); connected {
			connections[w.name]++
			expect("credits of "+w.name, int(asked), w.credits())
			offered, onTrial := p.offers.offer(w.public())
			if limited := onTrial && 0 < offered && offered < w.credits(); !limited {
				expect("credits offered for "+w.name, offered, w.credits())
			}
			credits += offered
			expect("tasks in the session of "+w.name, int(held), 0)
		}
	}
	expect("entities", stats.Entities, 0)
	expect("deadlines", stats.Deadlines, 0)
	expect("tracked records", stats.Tracked, 0)
	expect("entities to reopen", int(stats.Recovering), 0)
	expect("jobs in the dispatcher", stats.Dispatch.Jobs, 0)
	expect("slots in flight", stats.Dispatch.InFlight, 0)
	expect("workers in the dispatcher", stats.Dispatch.Workers, gw.Sessions)
	expect("free credits", stats.Dispatch.FreeCredits, credits)
	expect("tasks of absent workers", gw.Waiting, 0)
	expect("connections", gw.Connections, gw.Sessions)
	expect("undelivered corrections", len(p.open.CorrectedJobs()), 0)
	expect("panics", int(stats.Panics), 0)
	if p.member != nil {
		list, _ := p.member.List()
		expect("members", len(list.Members), len(s.nodes))
	}
	if stats.LogAway || stats.Taking {
		problems = append(problems, p.address+" is not ready")
	}
	return problems
}

// awaitIdle waits until the system is idle, and checks that it stays idle without using the log. A worker in
// quarantine offers no credits, so the limit counts again from the end of the last quarantine.
func (s *simulation) awaitIdle(limit time.Duration) {
	const idleTime = 7 * time.Second // longer than every periodic timer of a process
	var problems []string
	end := time.Now().Add(limit)
	for ; time.Now().Before(end) || time.Now().Before(s.quarantinesEnd().Add(limit)); time.Sleep(2 * time.Second) {
		if problems = s.idleViolations(); len(problems) > 0 {
			continue
		}
		before := s.logCalls.Load()
		time.Sleep(idleTime)
		problems = s.idleViolations()
		if n := s.logCalls.Load() - before; n > 0 {
			problems = append(problems, fmt.Sprintf("%d calls to the log in %v without work", n, idleTime))
		}
		if len(problems) == 0 {
			s.note("idle for %v", idleTime)
			return
		}
	}
	s.t.Errorf("not idle after %v:\n%s", limit, strings.Join(problems, "\n"))
}

// manyAttempts is more attempts than the faults of one run can cause for a slot. A slot that
// reaches it was dispatched to an absent worker in a loop.
const manyAttempts = 20

// checkHistory replays the log. It also checks that every verdict is right, that no slot was dispatched in a loop, and that
// no fault has failed a pipeline directly.
func (s *simulation) checkHistory() {
	report, err := audit.Replay(s.t.Context(), s.storedLog(), audit.Options{SkipEvidence: true, Unfenced: s.topology >= plainCluster})
	if err != nil || report.Divergences > 0 {
		s.t.Errorf("replay: %v, divergences %+v", err, report.Found)
	}
	inputs := map[string][32]byte{}
	for _, r := range s.records(events.Filter{Types: []string{"JobSubmitted", "AssignmentDispatched", "TaskVerified", "PipelineFailed"}}) {
		fact, err := events.Decode(r)
		if err != nil {
			s.t.Fatal(err)
		}
		switch f := fact.(type) {
		case *eventv1.JobSubmitted:
			inputs[r.Stream] = [32]byte(f.Spec.Input.Sha256)
		case *eventv1.AssignmentDispatched:
			if f.Attempt == manyAttempts {
				s.t.Errorf("%s was dispatched %d times", r.Stream, f.Attempt)
			}
		case *eventv1.TaskVerified:
			in, _ := s.blobs.get(inputs[r.Stream])
			if colluded(in) && !f.Corrects {
				continue
			}
			if want := sha256.Sum256(rightOutput(in)); !bytes.Equal(f.Output.GetSha256(), want[:]) {
				s.t.Errorf("%s was verified with a wrong output", r.Stream)
			}
		case *eventv1.PipelineFailed:
			if !strings.Contains(f.Detail, "dead-lettered") && !(f.Tainted && s.colluding.Load()) {
				s.t.Errorf("%s failed: %s", r.Stream, f.Detail)
			}
		}
	}
}

func (s *simulation) records(filter events.Filter) (all []events.Record) {
	for r, err := range s.storedLog().ReadAll(s.t.Context(), 0, filter) {
		if err != nil {
			s.t.Fatal(err)
		}
		all = append(all, r)
	}
	return all
}
