package dispatch_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// colluder claims as much as it can, and has improved its benchmark by delaying its pongs.
func colluder(w *machine) {
	w.colludes = true
	w.Credits = 512
	w.Cores = 256
	w.FuelPerMs *= 4
}

func (s *simulation) setColludersCredits(n uint32) {
	for _, w := range s.machines {
		if w.colludes {
			s.Credits(w.Key, n)
		}
	}
}

// attacks change a simulation whose colluders answer instantly.
var attacks = map[string]func(*simulation){
	"instant answers": func(*simulation) {},
	"handing back": func(s *simulation) {
		s.onTask = func(s *simulation, w *machine, r replica) {
			if r.captured(s.replicas) || s.inTurn && r.slot == 0 {
				s.answer(w, r)
			} else {
				s.handBack(w, r)
			}
		}
	},
	"reconnecting": func(s *simulation) {
		s.onTask = func(s *simulation, w *machine, r replica) {
			s.answer(w, r)
			s.Gone(w.Key)
			w.MemoryBytes = 256 * mib << s.rng.IntN(4)
			s.Ready(w.Worker)
		}
	},
	"many keys": func(s *simulation) {
		for _, first := range s.machines {
			if first.colludes {
				s.add(7, func(w *machine) {
					colluder(w)
					w.Group = first.Group
					w.MemoryBytes <<= s.rng.IntN(8)
				})
			}
		}
	},
	"one core posing as many": func(s *simulation) {
		for _, w := range s.machines {
			if w.colludes {
				w.Throughput = dispatch.Throughput{Cores: 64, FuelPerMs: 1000}
				s.Ready(w.Worker)
			}
		}
	},
	"withdrawing credits": func(s *simulation) {
		s.every(taskUs/4, func() {
			s.setColludersCredits(0)
			s.setColludersCredits(512)
		})
	},
	"offering credits briefly": func(s *simulation) {
		s.every(taskUs/2, func() {
			s.setColludersCredits(512)
			s.after(taskUs/50, func() { s.setColludersCredits(0) })
		})
	},
	"free at the same moment": func(s *simulation) {
		const periodUs = 3 * taskUs
		s.onTask = func(s *simulation, w *machine, r replica) {
			s.after(periodUs-s.nowUs%periodUs, func() { s.answer(w, r) })
		}
		s.every(periodUs, func() {
			s.setColludersCredits(512)
			s.after(1, func() { s.setColludersCredits(1) })
		})
	},
}

func TestATenthOfTheFleetCapturesFewJobs(t *testing.T) {
	soaktest.SkipShort(t)
	jobs := soaktest.Size(0, 2000, 10_000) // in all runs of one case
	limits := map[int]float64{1: 16, 2: 2} // in percent, by the number of replicas
	if !soaktest.Enabled() {
		limits[2] += 0.3 // the standard error of such a share of 2,000 jobs
	}
	for name, attack := range attacks {
		for _, size := range []int{20, 100, 1000} {
			for load, w := range map[string]workload{
				"short":     {chunks: 500, replicas: 2},
				"long":      {chunks: jobs, replicas: 2},
				"half idle": {chunks: jobs, replicas: 2, window: size / 2},
				"in turn":   {chunks: 2000, replicas: 2, inTurn: true},
				"single":    {chunks: min(jobs, 2500), replicas: 1},
			} {
				t.Run(fmt.Sprint(name, "/", size, "/", load), func(t *testing.T) {
					captured := 0
					for seed := range uint64(jobs / w.chunks) {
						s := newSimulation(seed, w)
						s.add(size/10, colluder)
						s.add(size-size/10, nil)
						s.onTask = (*simulation).answer
						attack(s)
						s.run(int64(jobs) * taskUs)
						if s.finished < w.chunks {
							t.Fatalf("seed %d: only %d jobs have finished", seed, s.finished)
						}
						captured += s.captured
					}
					percent := 100 * float64(captured) / float64(jobs)
					t.Logf("%.2f%%", percent)
					if limit := limits[w.replicas]; percent > limit {
						t.Errorf("the colluders captured more than %v%% of the jobs", limit)
					}
				})
			}
		}
	}
}

func large(cores uint32, speed float64) func(*machine) {
	return func(w *machine) {
		w.Cores = cores
		w.Credits = cores + 1
		w.speed = speed
		w.Throughput = dispatch.Throughput{Cores: cores, FuelPerMs: uint64(1000 * max(speed, 1) * float64(cores))}
	}
}

// spread returns a factor between 1/limit and limit.
func (s *simulation) spread(limit float64) float64 { return math.Pow(limit, 2*s.rng.Float64()-1) }

func unequal(n int, limit float64) func(*simulation) {
	return func(s *simulation) {
		s.add(n, func(w *machine) {
			w.speed = s.spread(limit)
			w.FuelPerMs = uint64(1000 * w.speed)
		})
	}
}

func mixed(ordinary, others int, edit func(*machine)) func(*simulation) {
	return func(s *simulation) {
		s.add(ordinary, nil)
		s.add(others, edit)
	}
}

// The reference is the same fleet with stress jobs, which go to any worker with a free credit.
func TestHonestFleetsStayBusy(t *testing.T) {
	soaktest.SkipShort(t)
	for name, populate := range map[string]func(*simulation){
		"two unequal":      mixed(1, 1, large(16, 2)),
		"equal":            mixed(200, 0, nil),
		"one credit":       mixed(0, 200, func(w *machine) { w.Credits = 1 }),
		"many credits":     mixed(0, 16, func(w *machine) { w.Credits, w.speed = 100, 20 }),
		"unequal":          unequal(1000, 2),
		"very unequal":     unequal(300, 4),
		"few unequal":      unequal(10, 2),
		"large machines":   mixed(100, 4, large(32, 2)),
		"stalled machines": mixed(50, 3, large(64, 0)),
		"stalled":          mixed(17, 3, func(w *machine) { w.speed = 0 }),
		"many slow":        mixed(60, 40, func(w *machine) { w.speed = 0.2 }),
		"one large network": mixed(70, 30, func(w *machine) {
			w.Group = "campus"
			w.Throughput = dispatch.Throughput{Cores: 30, FuelPerMs: 30_000}
		}),
		"noisy benchmarks": func(s *simulation) {
			s.add(100, func(w *machine) { w.FuelPerMs = uint64(1000 * s.spread(4)) })
		},
		"heavy chunks": func(s *simulation) {
			s.heavyEvery = 20
			s.add(200, nil)
		},
	} {
		for replicas := 1; replicas <= 2; replicas++ {
			t.Run(fmt.Sprint(name, "/", replicas), func(t *testing.T) {
				finished := func(kind eventv1.JobKind) float64 {
					s := newSimulation(1, workload{chunks: math.MaxInt, replicas: replicas, kind: kind})
					populate(s)
					tasks := int64(60)
					if len(s.machines) > 200 { // A large fleet gives a steady ratio sooner.
						tasks = soaktest.Size[int64](0, 20, 60)
					}
					s.run(tasks * taskUs)
					return float64(s.finished)
				}
				ratio := finished(eventv1.JobKind_JOB_KIND_STANDARD) / finished(eventv1.JobKind_JOB_KIND_STRESS)
				t.Logf("%.3f", ratio)
				least := 0.95
				switch name {
				case "very unequal": // A core counts for at most twice the median.
					least = 0.85
				case "stalled machines": // Nothing times out here, so the other replicas of their jobs are wasted.
					least = 0.9
				}
				if ratio < least {
					t.Errorf("the fleet finished less than %v of the reference", least)
				}
			})
		}
	}
}

// finishedIn returns the jobs of one replica that a fleet finishes in 20 mean task times.
func finishedIn(populate func(*simulation)) int {
	s := newSimulation(1, workload{chunks: math.MaxInt, replicas: 1})
	populate(s)
	s.run(20 * taskUs)
	return s.finished
}

// Twenty ordinary workers finish 400 jobs, and one that is 32 times as fast could finish 640.
func TestSpeedCountsOnlyIfMeasuredOrTrusted(t *testing.T) {
	withGPU := func(kernel bool) func(*simulation) {
		return func(s *simulation) {
			mixed(20, 1, func(w *machine) { w.speed, w.GPUMops = 32, 64_000 })(s)
			s.after(1, func() { s.Classify(s.Unclassified(), kernel) })
		}
	}
	for name, c := range map[string]struct {
		populate func(*simulation)
		counts   bool
	}{
		"claimed cores":        {mixed(20, 1, func(w *machine) { w.Cores, w.Credits = 32, 64 }), false},
		"proven cores":         {mixed(20, 1, large(32, 1)), true},
		"GPU for a kernel":     {withGPU(true), true},
		"GPU for other module": {withGPU(false), false},
		"independent pool":     {mixed(20, 1, func(w *machine) { w.speed, w.Independent = 32, true }), true},
	} {
		if n := finishedIn(c.populate); c.counts && n < 950 || !c.counts && n > 450 {
			t.Errorf("%s: %d jobs have finished", name, n)
		}
	}
}

func TestBeingMeasuredFirstIsNoAdvantage(t *testing.T) {
	s := newSimulation(1, workload{chunks: 5000, replicas: 2})
	s.onTask = (*simulation).answer
	s.add(18, func(w *machine) { w.Cores, w.Credits = 8, 9 })
	s.add(2, func(w *machine) {
		large(8, 1)(w)
		colluder(w)
	})
	s.run(math.MaxInt64)
	if s.captured > 100 {
		t.Errorf("the colluders captured %d of 5000 jobs", s.captured)
	}
}

// The large machine needs ten times the usual time for a task. Only tasks that count as queued are taken back.
func TestImplausibleCoresDoNotHideAQueue(t *testing.T) {
	for name, c := range map[string]struct {
		others int
		edit   func(*machine)
		queued bool
	}{
		"claimed":     {others: 20, edit: func(w *machine) { w.Throughput = dispatch.Throughput{} }, queued: true},
		"proven":      {others: 20, edit: func(*machine) {}},
		"threads":     {others: 20, edit: func(w *machine) { w.Throughput.Cores = 8 }},
		"pool member": {others: 20, edit: func(w *machine) { w.Throughput, w.Pool = dispatch.Throughput{}, "office" }},
		"small fleet": {others: 5, edit: func(w *machine) { w.Throughput = dispatch.Throughput{} }},
	} {
		s := newSimulation(1, workload{chunks: 10 * c.others, replicas: 1})
		mixed(c.others, 1, func(w *machine) {
			large(16, 0.1)(w)
			w.Credits = 16
			c.edit(w)
		})(s)
		takenBack := false
		s.every(dispatch.StragglerInterval.Microseconds(), func() {
			for _, tell := range s.Stragglers(s.nowUs, nil) {
				takenBack = takenBack || tell.Command.GetTakeBackSlot() != nil
			}
		})
		s.run(math.MaxInt64)
		if takenBack != c.queued {
			t.Errorf("%s: tasks taken back: %v, want %v", name, takenBack, c.queued)
		}
	}
}

func TestFewWorkersWaitBrieflyForAPausedFleet(t *testing.T) {
	s := newSimulation(1, workload{})
	s.add(20, nil)
	for _, w := range s.machines[2:] {
		s.Credits(w.Key, 0)
	}
	s.Seek(seek("j", 0, 1))
	if placed := s.Match(0, 4_999_999, 9); len(placed) != 0 {
		t.Fatalf("placed %s during the pause", formatPlacements(placed))
	}
	if placed := s.Match(0, 5_000_000, 9); len(placed) != 2 {
		t.Fatalf("placed %q after the pause, want both slots", formatPlacements(placed))
	}
}
