package cluster_test

import (
	"math/rand/v2"
	"time"
)

// A scenario is one kind of fault, injected between 20 s and 60 s.
type scenario struct {
	name, description string
	prepare           func(*config)
	faults            func(w *world, r *rand.Rand, procs int)
}

const (
	s  = time.Second
	ms = time.Millisecond
)

// run runs a scenario until the cluster is stable again. Shards must have the right owners 10 s
// after the last fault. A process that left may take longer to rejoin.
func (st scenario) run(cfg config) *world {
	if st.prepare != nil {
		st.prepare(&cfg)
	}
	w := newWorld(cfg)
	st.faults(w, rand.New(rand.NewPCG(cfg.Seed, 1)), cfg.Procs)
	w.LastJob(70 * s)
	w.At(39*s, w.CountMembers)
	w.Run(72 * s)
	w.CheckShardOwners()
	w.Run(150 * s)
	w.CheckJobsFinished()
	w.Run(400 * s)
	w.CheckShardOwners()
	if !cfg.Twin {
		w.CheckAllAreMembers()
	}
	w.ForbidMembershipFacts()
	w.Run(430 * s)
	return w
}

func procs(n int) func(*config) { return func(c *config) { c.Procs = n } }

// upTo returns a random duration below d.
func upTo(r *rand.Rand, d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }

func cutBothWays(w *world, a, b int, from, to time.Duration) {
	w.At(from, func() { w.Cut(a, b); w.Cut(b, a) })
	w.At(to, func() { w.Heal(a, b); w.Heal(b, a) })
}

var scenarios = []scenario{
	{"idle", "nothing happens", nil, func(w *world, _ *rand.Rand, n int) { w.At(15*s, w.ForbidMembershipFacts) }},
	{"kill", "one is killed, and started again 20 s later", nil, func(w *world, r *rand.Rand, n int) {
		p, at := w.Proc(r.IntN(n)), 20*s+upTo(r, s)
		w.At(at, p.Kill)
		w.At(at+20*s, p.Start)
	}},
	{"restart", "one is killed and comes back within 3 s", nil, func(w *world, r *rand.Rand, n int) {
		p, at := w.Proc(r.IntN(n)), 20*s+upTo(r, s)
		w.At(at, p.Kill)
		w.At(at+upTo(r, 3*s), p.Start)
	}},
	{"freeze", "one is frozen for 15 s", nil, func(w *world, r *rand.Rand, n int) {
		w.At(20*s+upTo(r, s), func() { w.Proc(r.IntN(n)).Pause(15 * s) })
	}},
	{"freezes", "one after the other is frozen for 0.3 to 10 s", nil, func(w *world, r *rand.Rand, n int) {
		for at := 20 * s; at < 50*s; at += upTo(r, 8*s) {
			w.At(at, func() { w.Proc(r.IntN(n)).Pause(300*ms + upTo(r, 10*s)) })
		}
	}},
	{"two-die", "two of five die within 1.5 s, so that a doubter may die too", procs(5), func(w *world, r *rand.Rand, n int) {
		a := r.IntN(n)
		b := (a + 1 + r.IntN(n-1)) % n
		w.At(20*s, w.Proc(a).Kill)
		w.At(20*s+upTo(r, 1500*ms), w.Proc(b).Kill)
	}},
	{"all-freeze", "all are frozen at once, for 3 to 30 s", nil, func(w *world, r *rand.Rand, n int) {
		d := 3*s + upTo(r, 27*s)
		w.At(20*s, func() {
			for i := range n {
				w.Proc(i).Pause(d + upTo(r, 300*ms))
			}
		})
	}},
	{"outage", "the log is unavailable for 0.1 to 30 s", nil, func(w *world, r *rand.Rand, n int) {
		w.At(20*s, func() { w.Down(true) })
		w.At(20*s+100*ms+upTo(r, 30*s), func() { w.Down(false) })
	}},
	{"blips", "the log is unavailable for 0.1 to 1 s, ten times", nil, func(w *world, r *rand.Rand, n int) {
		for i := range 10 {
			at := 20*s + time.Duration(i)*3*s
			w.At(at, func() { w.Down(true) })
			w.At(at+100*ms+upTo(r, 900*ms), func() { w.Down(false) })
		}
	}},
	{"stalls", "the log answers nothing for 0.2 to 4 s, ten times", nil, func(w *world, r *rand.Rand, n int) {
		for i := range 10 {
			w.At(20*s+time.Duration(i)*4*s, func() { w.Stall(200*ms + upTo(r, 3800*ms)) })
		}
	}},
	{"no-log", "one does not reach the log for 1 to 20 s", nil, func(w *world, r *rand.Rand, n int) {
		p := w.Proc(r.IntN(n))
		w.At(20*s, func() { p.CutLog(true) })
		w.At(21*s+upTo(r, 19*s), func() { p.CutLog(false) })
	}},
	{"mute", "one receives messages but cannot send any for 30 s", nil, func(w *world, r *rand.Rand, n int) {
		a := r.IntN(n)
		for b := range n {
			if b != a {
				w.At(20*s, func() { w.Cut(a, b) })
				w.At(50*s, func() { w.Heal(a, b) })
			}
		}
	}},
	{"one-way", "one link of three is cut in one direction for 30 s", nil, func(w *world, r *rand.Rand, n int) {
		a := r.IntN(n)
		b := (a + 1 + r.IntN(n-1)) % n
		w.At(20*s, func() { w.Cut(a, b) })
		w.At(50*s, func() { w.Heal(a, b) })
	}},
	{"bad-link", "one link of three is cut for 30 s", nil, func(w *world, r *rand.Rand, n int) {
		a := r.IntN(n)
		cutBothWays(w, a, (a+1+r.IntN(n-1))%n, 20*s, 50*s)
	}},
	{"split", "five are split into partitions that all reach the log", procs(5), func(w *world, r *rand.Rand, n int) {
		side := 1 + r.IntN(1<<n-2)
		for a := range n {
			for b := range a {
				if side>>a&1 != side>>b&1 {
					cutBothWays(w, a, b, 20*s, 50*s)
				}
			}
		}
	}},
	{"links", "each link of six is cut with a chance of a third", procs(6), func(w *world, r *rand.Rand, n int) {
		for a := range n {
			for b := range a {
				if r.IntN(3) == 0 {
					cutBothWays(w, a, b, 20*s+upTo(r, 5*s), 40*s+upTo(r, 10*s))
				}
			}
		}
	}},
	{"flap", "a link is up and down for 0.5 to 8 s each", nil, func(w *world, r *rand.Rand, n int) {
		for at := 20 * s; at < 52*s; {
			to := at + 500*ms + upTo(r, 7500*ms)
			cutBothWays(w, 0, 1, at, to)
			at = to + 500*ms + upTo(r, 7500*ms)
		}
	}},
	{"slow", "one stalls for 3 to 4 s every 6 s", nil, func(w *world, r *rand.Rand, n int) {
		p := w.Proc(r.IntN(n))
		for at := 20 * s; at < 55*s; at += 6 * s {
			w.At(at, func() { p.Pause(3*s + upTo(r, s)) })
		}
	}},
	{"slow-last", "one is lost again and again, then all others die", nil, func(w *world, r *rand.Rand, n int) {
		for at := 12 * s; at < 52*s; at += 10 * s {
			w.At(at, func() { w.Proc(0).Pause(3500*ms + upTo(r, s)) })
		}
		w.At(55*s, w.Proc(1).Kill)
		w.At(56*s, w.Proc(2).Kill)
	}},
	{"loaded", "every process stalls for up to 1 s every 4 s", procs(5), func(w *world, r *rand.Rand, n int) {
		for i := range n {
			for at := 20 * s; at < 58*s; at += upTo(r, 8*s) {
				w.At(at, func() { w.Proc(i).Pause(upTo(r, s)) })
			}
		}
	}},
	{"overload", "every process stalls for up to 2.5 s every 4 s", procs(5), func(w *world, r *rand.Rand, n int) {
		for i := range n {
			for at := 20 * s; at < 58*s; at += upTo(r, 8*s) {
				w.At(at, func() { w.Proc(i).Pause(upTo(r, 2500*ms)) })
			}
		}
	}},
	{"lagging", "one reads the log 3 s late while a link of it breaks for 2.5 and 4 s", nil, func(w *world, r *rand.Rand, n int) {
		a := r.IntN(n)
		b := (a + 1 + r.IntN(n-1)) % n
		w.At(18*s, func() { w.Proc(a).Lag(3 * s) })
		cutBothWays(w, a, b, 20*s, 22*s+500*ms)
		cutBothWays(w, a, b, 30*s, 34*s)
		w.At(50*s, func() { w.Proc(a).Lag(0) })
	}},
	{
		"joins", "five start at the same moment on an empty log, two die and come back together",
		func(c *config) { c.Procs, c.Together = 5, true }, func(w *world, r *rand.Rand, n int) {
			for _, i := range []int{1, 2} {
				w.At(20*s, w.Proc(i).Kill)
				w.At(30*s, w.Proc(i).Start)
			}
		},
	},
	{"join-dies", "one joins and dies while the others hand it its shards", nil, func(w *world, r *rand.Rand, n int) {
		w.At(20*s, w.Proc(n-1).Kill)
		w.At(30*s, func() {
			w.OnJoin(func(p *process) {
				w.OnJoin(nil)
				w.After(upTo(r, 12*ms), p.Kill)
			})
			w.Proc(n - 1).Start()
		})
	}},
	{"drain", "rolling restart", nil, func(w *world, r *rand.Rand, n int) {
		for i := range n {
			w.At(20*s+time.Duration(i)*12*s, w.Proc(i).Drain)
			w.At(28*s+time.Duration(i)*12*s, w.Proc(i).Start)
		}
	}},
	{"blackout", "all die; one comes back alone", nil, func(w *world, r *rand.Rand, n int) {
		for i := range n {
			w.At(20*s, w.Proc(i).Kill)
		}
		w.At(30*s, w.Proc(r.IntN(n)).Start)
	}},
	{"last-one", "a cut makes one leave, then all others die", nil, func(w *world, r *rand.Rand, n int) {
		cutBothWays(w, 0, n-1, 20*s, 70*s)
		for i := range n - 1 {
			w.At(35*s, w.Proc(i).Kill)
		}
	}},
	{"cut-dies", "two are cut from each other, then one dies", procs(2), func(w *world, r *rand.Rand, n int) {
		cutBothWays(w, 0, 1, 20*s, 70*s)
		w.At(20*s+upTo(r, 10*s), w.Proc(r.IntN(n)).Kill)
	}},
	{"twins", "two processes have one node name", func(c *config) { c.Twin = true }, func(w *world, r *rand.Rand, n int) {}},
	{"clocks", "clocks are minutes apart, one is killed, one frozen", func(c *config) { c.Skew = 5 * time.Minute }, func(w *world, r *rand.Rand, n int) {
		a := r.IntN(n)
		w.At(20*s, w.Proc(a).Kill)
		w.At(30*s, w.Proc(a).Start)
		w.At(45*s, func() { w.Proc((a + 1) % n).Pause(8 * s) })
	}},
	{"one-door", "all workers are connected to the youngest, which is cut off from the oldest", func(c *config) { c.OneGateway = true }, func(w *world, r *rand.Rand, n int) {
		cutBothWays(w, 0, n-1, 20*s, 58*s)
	}},
	{"borrower", "all workers are connected to one process, and the processes that borrow them die", func(c *config) { c.OneGateway = true }, func(w *world, r *rand.Rand, n int) {
		for i := range 8 {
			at := 20*s + time.Duration(i)*5*s
			w.At(at, w.Proc(i%2).Kill)
			w.At(at+2*s, w.Proc(i%2).Start)
		}
	}},
	{"lend", "all workers are connected to one process, whose links break briefly", func(c *config) { c.OneGateway, c.JobsEvery = true, 100*ms }, func(w *world, r *rand.Rand, n int) {
		for at := 20 * s; at < 58*s; at += upTo(r, s) {
			cutBothWays(w, r.IntN(n-1), n-1, at, at+upTo(r, 300*ms))
		}
	}},
	{"late", "a fifth of all appends arrive up to 5 s late, while their writers are frozen and replaced", nil, func(w *world, r *rand.Rand, n int) {
		w.At(20*s, func() { w.Buffer(200) })
		w.At(55*s, func() { w.Buffer(0) })
		for at := 21 * s; at < 50*s; at += 5*s + upTo(r, 4*s) {
			w.At(at, func() { w.Proc(r.IntN(n)).Pause(3*s + upTo(r, 5*s)) })
		}
	}},
	{"chaos", "2 to 9 processes, everything at random", func(c *config) {
		r := rand.New(rand.NewPCG(c.Seed, 2))
		c.Procs, c.Skew = 2+r.IntN(8), 5*time.Minute
	}, chaos},
}

func chaos(w *world, r *rand.Rand, n int) {
	w.At(18*s, func() { w.LoseAnswers(20) })
	w.At(60*s, func() { w.LoseAnswers(0) })
	for at := 20 * s; at < 55*s; at += upTo(r, 6*s) {
		p, a, b := w.Proc(r.IntN(n)), r.IntN(n), r.IntN(n)
		end := min(at+300*ms+upTo(r, 20*s), 60*s)
		switch r.IntN(9) {
		case 0:
			w.At(at, p.Kill)
			w.At(end, func() { p.StartAgain() })
		case 1, 2:
			w.At(at, func() { p.Pause(end - at) })
		case 3:
			cutBothWays(w, a, b, at, end)
		case 4:
			w.At(at, func() { w.Cut(a, b) })
			w.At(end, func() { w.Heal(a, b) })
		case 5:
			w.At(at, func() { w.Down(true) })
			w.At(min(end, at+8*s), func() { w.Down(false) })
		case 6:
			w.At(at, func() { w.Stall(upTo(r, 3*s)) })
		case 7:
			w.At(at, func() { p.CutLog(true) })
			w.At(end, func() { p.CutLog(false) })
		case 8:
			w.At(at, p.Drain)
			w.At(60*s, func() { p.StartAgain() })
		}
	}
}
