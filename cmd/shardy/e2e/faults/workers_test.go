package faults

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/cmd/shardy/relay"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// victim is a worker that connects through its own relay, so that a test can disrupt its network.
type victim struct {
	*site.Worker
	link *relay.Relay
}

func newVictim(s *site.Site, name string) *victim {
	s.Helper()
	r, err := relay.Start(s.Addr)
	s.Must(err)
	s.Cleanup(func() { r.Close() })
	return &victim{Worker: s.StartWorker(name, r.Addr()), link: r}
}

// fault is a failure of a worker, together with its recovery.
type fault struct {
	name   string
	inject func(v *victim)
	heal   func(v *victim) // nil if the worker does not recover
}

var faults = []fault{
	{"killed", func(v *victim) { v.Kill() }, nil},
	{"stopped", func(v *victim) { v.Signal(process.Suspend) }, func(v *victim) { v.Signal(process.Resume) }},
	{"silent", func(v *victim) { v.link.Freeze() }, func(v *victim) { v.link.Thaw() }},
}

// phase is the point in the victim's task at which a fault is injected.
type phase struct {
	name    string
	hold    func(s *site.Site, v *victim)                    // keeps the victim in the phase once it gets there
	wait    func(s *site.Site, v *victim, after uint64) bool // waits for the phase; returns false if it was missed
	release func(v *victim)                                  // undoes hold after the fault is injected
}

var phases = []phase{
	{
		"before the ack",
		func(_ *site.Site, v *victim) { v.link.Freeze() },
		func(s *site.Site, v *victim, after uint64) bool { awaitTask(s, v.Worker, after, false); return true },
		func(v *victim) { v.link.Thaw() },
	},
	{
		"while running",
		func(*site.Site, *victim) {},
		func(s *site.Site, v *victim, after uint64) bool { awaitTask(s, v.Worker, after, true); return true },
		func(*victim) {},
	},
	{
		"while the result is in transit",
		func(*site.Site, *victim) {},
		func(s *site.Site, v *victim, after uint64) bool {
			awaitTask(s, v.Worker, after, true)
			v.link.Freeze()
			for end := time.Now().Add(site.Scale(2 * time.Second)); v.link.Held() < resultBytes; time.Sleep(5 * time.Millisecond) {
				if time.Now().After(end) {
					return false // The result was sent before the relay froze.
				}
			}
			return true
		},
		func(v *victim) { v.link.Thaw() },
	},
}

// resultBytes is a threshold that is smaller than a result with its attestation, but larger than
// pongs and acks.
const resultBytes = 150

// awaitTask waits until a task is dispatched to w after the given log position. If acked is true,
// it also waits for w to acknowledge the task.
func awaitTask(s *site.Site, w *site.Worker, after uint64, acked bool) {
	s.Helper()
	assigned := map[string]bool{}
	s.AwaitEvent(w.Name+" has a task", after, []string{"AssignmentDispatched", "TaskAcked"}, func(e *site.Event) bool {
		switch f := e.Fact.(type) {
		case *eventv1.AssignmentDispatched:
			assigned[e.Stream] = fmt.Sprintf("%x", f.Worker) == w.Key
			return assigned[e.Stream] && !acked
		case *eventv1.TaskAcked:
			return assigned[e.Stream] && acked
		}
		return false
	})
}

// TestWorkersFailInEveryPhase injects each fault into a worker in each phase of a task. The other
// workers must complete the jobs, and a worker that recovers must be used again.
func TestWorkersFailInEveryPhase(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	representative := map[string]bool{"killed before the ack": true, "stopped while running": true}
	var all []*site.Task
	for _, f := range faults {
		for _, p := range phases {
			t.Run(f.name+" "+p.name, func(t *testing.T) {
				if !representative[f.name+" "+p.name] {
					soaktest.Only(t)
				}
				s := *s
				s.T = t
				name := strings.ReplaceAll(f.name+"-"+p.name, " ", "-")
				v := newVictim(&s, name)
				s.AwaitAdmitted(v.Worker)
				s.AwaitIdle(3)
				var tasks []*site.Task
				for try, caught := 0, false; !caught; try++ {
					if try == 20 { // On a loaded machine the phase is sometimes missed.
						t.Fatal("the phase was missed twenty times")
					}
					after := s.Head()
					p.hold(&s, v)
					part := site.LongTasks(3) // six replicas, for three workers that hold two each
					s.Submit(primes, fmt.Sprintf("%s-%d", name, try), part, site.ShortTimeouts())
					tasks = append(tasks, part...)
					if caught = p.wait(&s, v, after); !caught {
						p.release(v)
						s.AwaitVerified(part)
					}
				}
				f.inject(v)
				p.release(v)
				if f.name == "silent" {
					v.link.Freeze() // release may have thawed the relay, but this fault must continue.
				}
				s.AwaitVerified(tasks)
				all = append(all, tasks...)
				if f.heal == nil {
					return
				}
				after := s.Head()
				f.heal(v)
				checkWorkerIsUsed(&s, v.Worker, primes, name, after)
				v.Kill()
			})
		}
	}
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, all)
	s.CheckVerifiedOnce(h)
	for key, n := range h.Contradicted() {
		t.Errorf("worker %s was contradicted %d times", key, n)
	}
	t.Logf("event counts: %v; stripped assignments: %v", h.Counts, h.Stripped)
	s.CheckLog()
}

// checkWorkerIsUsed submits jobs until the log records a result from w after the given position.
func checkWorkerIsUsed(s *site.Site, w *site.Worker, module []byte, name string, after uint64) {
	s.Helper()
	end := time.Now().Add(site.Timeout(30 * time.Second))
	for i := 0; time.Now().Before(end); i++ {
		tasks := []*site.Task{{Low: 1000, High: 2000 + uint64(i)}, {Low: 3000, High: 4000 + uint64(i)}}
		s.Submit(module, fmt.Sprintf("%s-after-%d", name, i), tasks, site.ShortTimeouts())
		s.AwaitVerified(tasks)
		counted := false
		head := s.Head()
		s.AwaitEvent("the log has been read up to the new jobs", after, []string{"ReplicaReturned", "TaskVerified"}, func(e *site.Event) bool {
			if f, ok := e.Fact.(*eventv1.ReplicaReturned); ok && fmt.Sprintf("%x", f.Worker) == w.Key {
				counted = true
			}
			return counted || e.Stream == "job-"+tasks[1].ID || e.Position >= head
		})
		if counted {
			return
		}
	}
	s.Errorf("%s returned no result after it recovered", w.Name)
}

// TestSilentNetworkIsDetectedByPings drops all traffic of a worker that holds tasks, for longer
// than the ping timeout. Both sides must detect this, the tasks must be reassigned before their
// execution timeout, and the worker must reconnect when the network recovers.
func TestSilentNetworkIsDetectedByPings(t *testing.T) {
	soaktest.Only(t)
	ping := site.Scale(300 * time.Millisecond)
	s := site.Open(t, site.QuickPolicy(), "--ping-interval", ping.String())
	s.StartWorkers(2)
	v := newVictim(s, "victim")
	s.AwaitAdmitted(v.Worker)
	s.AwaitIdle(3)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.LongTasks(4)
	after := s.Head()
	s.Submit(primes, "silence", tasks, nil) // default timeouts: 5 s for the ack, 10 s for execution
	awaitTask(s, v.Worker, after, true)
	v.link.Freeze()
	s.AwaitEvent("the silent worker is disconnected", after, []string{"WorkerDisconnected"}, func(e *site.Event) bool {
		return e.Stream == "worker-"+v.Key
	})
	s.AwaitVerified(tasks)
	after = s.Head()
	v.link.Thaw()
	s.AwaitEvent("the worker has reconnected", after, []string{"WorkerConnected"}, func(e *site.Event) bool { return e.Stream == "worker-"+v.Key })
	checkWorkerIsUsed(s, v.Worker, primes, "silence", after)
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	s.CheckVerifiedOnce(h)
	if h.Counts["ExecutionTimedOut"] > 0 {
		t.Errorf("a task was reassigned only after its execution timeout: %v", h.Counts)
	}
	s.CheckLog()
}

// TestAllWorkersKilledAndRestarted kills all workers while they hold tasks, and later restarts them
// with the same keys.
func TestAllWorkersKilledAndRestarted(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	s := site.Open(t, site.QuickPolicy())
	workers := s.StartWorkers(3)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := append(site.LongTasks(4), site.SmallTasks(site.Rand(t), 40)...)
	after := s.Head()
	s.Submit(primes, "gone", tasks, nil)
	awaitTask(s, workers[0], after, true)
	after = s.Head()
	for _, w := range workers {
		w.Kill()
	}
	gone := map[string]bool{}
	s.AwaitEvent("all workers are disconnected", after, []string{"WorkerDisconnected"}, func(e *site.Event) bool {
		gone[e.Stream] = true
		return len(gone) == len(workers)
	})
	if r := s.MustRun("job", "explain", tasks[len(tasks)-1].ID); !strings.Contains(r.Out, "worker") {
		t.Errorf("job explain does not mention the lack of workers: %s", r.Out)
	}
	for _, w := range workers {
		s.StartWorker(w.Name, s.Addr) // The same name gives the same key.
	}
	s.AwaitVerified(tasks)
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	s.CheckVerifiedOnce(h)
	t.Logf("event counts: %v; stripped assignments: %v", h.Counts, h.Stripped)
	s.CheckLog()
}
