package lending

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events/soaktest"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// step is the resolution of a simulated cluster's time, and the delay of its messages.
const step = 10 * time.Millisecond

// A layout gives the numbers of workers at each of three members.
type layout struct{ honest, colluders [3]int }

// A simCluster runs one pipeline, whose jobs are spread over the members.
type simCluster struct {
	rng       *rand.Rand
	members   []*simMember
	now       int // in steps
	taskSteps int
	due       map[int][]func()
	freeAt    map[string]int // by honest worker, the end of its last task
	votes     map[string][]bool

	submitted, finished, captured int
}

type simMember struct {
	silentHost
	*Loans
	cluster *simCluster
	name    string
}

func (c *simCluster) at(when int, f func()) { c.due[when] = append(c.due[when], f) }

func (m *simMember) Send(to string, message any) {
	peer := m.cluster.members[to[0]-'0']
	m.cluster.at(m.cluster.now+1, func() {
		switch x := message.(type) {
		case *clusterv1.Borrow:
			peer.HandleBorrow(m.name, x)
		case *clusterv1.Lend:
			peer.HandleLend(m.name, x)
		case *clusterv1.GiveBack:
			peer.HandleGiveBack(m.name, x)
		}
		peer.place()
	})
}

func (m *simMember) place() {
	c := m.cluster
	for _, p := range m.matcher.Match(c.rng.Uint64(), int64(c.now)*step.Microseconds(), math.MaxInt) {
		if IsForeign(p.Job) {
			m.Lend(p)
			continue
		}
		end := c.now + 1
		freeAt, honest := c.freeAt[string(p.Dispatch.Worker)]
		if honest {
			end = max(freeAt, end) + c.taskSteps*3/4 + c.rng.IntN(c.taskSteps/2)
			c.freeAt[string(p.Dispatch.Worker)] = end
		}
		c.at(end, func() { m.finish(p, honest) })
	}
}

func (m *simMember) finish(p dispatch.Placement, honest bool) {
	c := m.cluster
	r := actors.Release{Job: p.Job, Holder: actors.Holder{Slot: p.Slot, Worker: p.Dispatch.Worker}, Returned: true}
	m.matcher.Release(r)
	m.AttemptEnded(r)
	c.votes[p.Job] = append(c.votes[p.Job], honest)
	if votes := c.votes[p.Job]; len(votes) == 2 {
		m.matcher.Forget(p.Job)
		c.finished++
		if !slices.Contains(votes, true) {
			c.captured++
		}
	}
	m.place()
}

func newSimCluster(l layout, task time.Duration) *simCluster {
	c := &simCluster{
		rng: rand.New(rand.NewPCG(1, 0)), taskSteps: int(task / step), due: map[int][]func(){}, freeAt: map[string]int{}, votes: map[string][]bool{},
	}
	for i := range l.honest {
		m := &simMember{cluster: c, name: fmt.Sprint(i)}
		m.Loans = New(m, dispatch.New(dispatch.Config{}), 1, nil)
		m.SetMembers(slices.Delete([]string{"0", "1", "2"}, i, i+1))
		c.members = append(c.members, m)
		for n := range l.honest[i] + l.colluders[i] {
			w := dispatch.Worker{Key: fmt.Append(nil, i, n), Tier: 1, Cores: 1, Credits: 512}
			if n < l.honest[i] {
				w.Credits = 2
				c.freeAt[string(w.Key)] = 0
			}
			m.WorkerReady(w)
			m.matcher.Ready(w)
		}
	}
	return c
}

// run must be called in a synctest bubble. The pipeline starts after the members have announced their workers.
func (c *simCluster) run(jobs int, kind eventv1.JobKind) *simCluster {
	for ; c.finished < jobs && c.now < jobs*c.taskSteps; c.now++ {
		for ; c.now > 10 && c.submitted < c.finished+2*len(c.freeAt)+32; c.submitted++ {
			c.members[c.rng.IntN(3)].matcher.Seek(actors.Seek{
				Job: fmt.Sprint(c.submitted), Slots: []uint32{0, 1}, Spec: &eventv1.JobSpec{Kind: kind, Module: []byte("module")}, SinceUs: time.Now().UnixMicro(),
			})
		}
		for _, m := range c.members {
			if c.now%int(TickInterval/step) == 0 {
				m.Tick(time.Now())
			}
			m.place()
		}
		for _, f := range c.due[c.now] {
			f()
		}
		delete(c.due, c.now)
		time.Sleep(step)
	}
	return c
}

var taskTimes = []time.Duration{150 * time.Millisecond, 3 * time.Second}

// The limits are percentages. They allow for chance, because Loans visits maps in a random order. Each member draws among
// its own and its borrowed workers, so colluders capture more if they gather at one member.
func TestColludersCaptureFewJobsInACluster(t *testing.T) {
	soaktest.SkipShort(t)
	// A third of the jobs has 1.7 times the standard error, for which the limits must grow by half.
	jobs, tolerance := soaktest.Size(0, 500, 1500), soaktest.Size(0, 1.5, 1)
	for l, limit := range map[layout]float64{
		{honest: [3]int{6, 6, 6}, colluders: [3]int{1, 1, 0}}:     1,
		{honest: [3]int{30, 30, 30}, colluders: [3]int{4, 3, 3}}:  2.5,
		{honest: [3]int{90, 0, 0}, colluders: [3]int{10, 0, 0}}:   4,
		{honest: [3]int{6, 6, 6}, colluders: [3]int{2, 0, 0}}:     3.5,
		{honest: [3]int{0, 9, 9}, colluders: [3]int{2, 0, 0}}:     2,
		{honest: [3]int{0, 45, 45}, colluders: [3]int{10, 0, 0}}:  4,
		{honest: [3]int{24, 33, 33}, colluders: [3]int{10, 0, 0}}: 7,
		{honest: [3]int{6, 42, 42}, colluders: [3]int{10, 0, 0}}:  4,
	} {
		for _, task := range taskTimes {
			synctest.Test(t, func(t *testing.T) {
				c := newSimCluster(l, task).run(jobs, eventv1.JobKind_JOB_KIND_STANDARD)
				percent := 100 * float64(c.captured) / float64(c.finished)
				t.Logf("%v, tasks of %v: %.2f%%", l, task, percent)
				if c.finished < jobs || percent > tolerance*limit {
					t.Errorf("the colluders captured %d of %d jobs, want at most %v%%", c.captured, c.finished, tolerance*limit)
				}
			})
		}
	}
}

// The reference is the same cluster with stress jobs, which go to any worker with a free credit.
func TestHonestClusterStaysBusy(t *testing.T) {
	soaktest.SkipShort(t)
	for _, honest := range [][3]int{{3, 3, 2}, {30, 0, 0}, {40, 15, 5}} {
		for _, task := range taskTimes {
			synctest.Test(t, func(t *testing.T) {
				runs, jobsPerWorker := 1, soaktest.Size(0, 8, 20)
				if task < time.Second { // Short runs vary by a tenth, because Loans visits maps in a random order.
					runs = 4
					jobsPerWorker = 20
				}
				jobs := jobsPerWorker * (honest[0] + honest[1] + honest[2])
				steps := func(kind eventv1.JobKind) (sum float64) {
					for range runs {
						sum += float64(newSimCluster(layout{honest: honest}, task).run(jobs, kind).now)
					}
					return sum
				}
				ratio := steps(eventv1.JobKind_JOB_KIND_STRESS) / steps(eventv1.JobKind_JOB_KIND_STANDARD)
				t.Logf("%v, tasks of %v: %.3f", honest, task, ratio)
				if ratio < 0.8 {
					t.Error("the cluster is slower than 0.8 of the reference")
				}
			})
		}
	}
}
