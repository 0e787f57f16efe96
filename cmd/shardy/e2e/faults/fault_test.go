package faults

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/relay"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// victim is a worker behind a network of its own.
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

// fault is something that happens to a worker, and how it ends.
type fault struct {
	name   string
	inject func(v *victim)
	heal   func(v *victim) // nil: it does not come back
}

var faults = []fault{
	{"killed", func(v *victim) { v.Kill() }, nil},
	{"stopped", func(v *victim) { v.Signal(syscall.SIGSTOP) }, func(v *victim) { v.Signal(syscall.SIGCONT) }},
	{"silent", func(v *victim) { v.link.Freeze() }, func(v *victim) { v.link.Thaw() }},
}

// phase is how far the victim's task is when the fault strikes.
type phase struct {
	name    string
	hold    func(s *site.Site, v *victim)                    // makes the victim stay in the phase once it is in it
	wait    func(s *site.Site, v *victim, after uint64) bool // false: it was missed
	release func(v *victim)                                  // undoes the trap, after the fault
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
		"while the result is on its way",
		func(*site.Site, *victim) {},
		func(s *site.Site, v *victim, after uint64) bool {
			awaitTask(s, v.Worker, after, true)
			v.link.Freeze()
			for end := time.Now().Add(site.Scale(2 * time.Second)); v.link.Held() < resultBytes; time.Sleep(5 * time.Millisecond) {
				if time.Now().After(end) {
					return false // it had left before
				}
			}
			return true
		},
		func(v *victim) { v.link.Thaw() },
	},
}

// resultBytes is less than a result and its attestation, more than pongs and acks.
const resultBytes = 150

// holds waits until the worker has been given a task after a position of the log, and, if asked, has acked it.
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

// TestWorkersFailInEveryPhase strikes a worker by each fault in each phase of a task. The jobs are verified by others,
// and a worker that comes back is of use again.
func TestWorkersFailInEveryPhase(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	var all []*site.Task
	for _, f := range faults {
		for _, p := range phases {
			t.Run(f.name+" "+p.name, func(t *testing.T) {
				s := *s
				s.T = t
				name := strings.ReplaceAll(f.name+"-"+p.name, " ", "-")
				v := newVictim(&s, name)
				s.AwaitAdmitted(v.Worker)
				s.AwaitIdle(3)
				var tasks []*site.Task
				for try, caught := 0, false; !caught; try++ {
					if try == 20 { // a busy machine misses it now and then
						t.Fatal("the phase was missed twenty times")
					}
					after := s.Head()
					p.hold(&s, v)
					part := site.LongTasks(3) // six replicas, for workers that hold two each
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
					v.link.Freeze() // the trap's end is not the fault's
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
	t.Logf("records %v, stripped %v", h.Counts, h.Stripped)
	s.CheckLog()
}

// useful sends jobs until the worker has returned one that counts.
func checkWorkerIsUsed(s *site.Site, w *site.Worker, module []byte, name string, after uint64) {
	s.Helper()
	end := time.Now().Add(site.Timeout(30 * time.Second))
	for i := 0; time.Now().Before(end); i++ {
		tasks := []*site.Task{{Low: 1000, High: 2000 + uint64(i)}, {Low: 3000, High: 4000 + uint64(i)}}
		s.Submit(module, fmt.Sprintf("%s-after-%d", name, i), tasks, site.ShortTimeouts())
		s.AwaitVerified(tasks)
		counted := false
		head := s.Head()
		s.AwaitEvent("the log is read", after, []string{"ReplicaReturned", "TaskVerified"}, func(e *site.Event) bool {
			if f, ok := e.Fact.(*eventv1.ReplicaReturned); ok && fmt.Sprintf("%x", f.Worker) == w.Key {
				counted = true
			}
			return counted || e.Stream == "job-"+tasks[1].ID || e.Position >= head
		})
		if counted {
			return
		}
	}
	s.Errorf("%s is of no use any more", w.Name)
}

// TestANetworkThatStaysSilent loses the network of a worker that holds tasks, for longer than pings allow: both sides
// notice by themselves, the tasks go to another worker long before their time is over, and later the worker is back.
func TestSilentNetworkIsDetectedByPings(t *testing.T) {
	ping := site.Scale(300 * time.Millisecond)
	s := site.Open(t, site.QuickPolicy(), "--ping-interval", ping.String())
	s.StartWorkers(2)
	v := newVictim(s, "victim")
	s.AwaitAdmitted(v.Worker)
	s.AwaitIdle(3)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.LongTasks(4)
	after := s.Head()
	s.Submit(primes, "silence", tasks, nil) // the built-in times: an ack may take 5 s, a run 10 s
	awaitTask(s, v.Worker, after, true)
	v.link.Freeze()
	s.AwaitEvent("the silent worker is given up", after, []string{"WorkerDisconnected"}, func(e *site.Event) bool {
		return e.Stream == "worker-"+v.Key
	})
	s.AwaitVerified(tasks)
	after = s.Head()
	v.link.Thaw()
	s.AwaitEvent("it is back", after, []string{"WorkerConnected"}, func(e *site.Event) bool { return e.Stream == "worker-"+v.Key })
	checkWorkerIsUsed(s, v.Worker, primes, "silence", after)
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	s.CheckVerifiedOnce(h)
	if h.Counts["ExecutionTimedOut"] > 0 {
		t.Errorf("a task waited for its time: %v", h.Counts)
	}
	s.CheckLog()
}

// TestAllWorkersGoneThenBack kills every worker with tasks in their hands, and starts the same ones again later.
func TestAllWorkersKilledAndRestarted(t *testing.T) {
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
	s.AwaitEvent("all are gone", after, []string{"WorkerDisconnected"}, func(e *site.Event) bool {
		gone[e.Stream] = true
		return len(gone) == len(workers)
	})
	if r := s.MustRun("job", "explain", tasks[len(tasks)-1].ID); !strings.Contains(r.Out, "worker") {
		t.Errorf("nobody says that there is no worker: %s", r.Out)
	}
	for _, w := range workers {
		s.StartWorker(w.Name, s.Addr) // the same keys
	}
	s.AwaitVerified(tasks)
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	s.CheckVerifiedOnce(h)
	t.Logf("records %v, stripped %v", h.Counts, h.Stripped)
	s.CheckLog()
}
