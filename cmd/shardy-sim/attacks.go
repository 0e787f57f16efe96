package main

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// attack is the strategy of a run's attackers. They know the rules, all allowance balances and each
// other's tasks, but cannot predict a random draw. Colluders return the same result for a job.
type attack struct {
	name string

	collude      bool    // one party controls all attacking workers
	besideHonest bool    // cheat even if an honest worker has another replica
	honestUntil  float64 // stay honest for this fraction of the run
	onlyWhenFull bool    // cheat only while the allowance's balance is at least 90% of its cap
	// return a job's first result wrong only from a worker that has passed allowance.KnownAt checks
	// in a row
	onlyKnown       bool
	onlyHighValue   bool    // cheat only on the 1% of jobs that have 100 times the usual value
	ringerDetection float64 // fraction of ringers that the attackers recognise

	wrong float64 // fraction of wrong results, for attackers that do not collude
	lazy  bool    // all wrong results are identical
	drops float64 // fraction of tasks that are never returned
}

func (a attack) label() string { return a.name }

var attacks = []attack{
	{name: "always", collude: true, besideHonest: true, ringerDetection: 0.5},
	{name: "pairs", collude: true, ringerDetection: 0.5},
	{name: "sleepers", collude: true, honestUntil: 0.3, ringerDetection: 0.9},
	{name: "last strike", collude: true, honestUntil: 0.9, ringerDetection: 1},
	{name: "ripe keys", collude: true, onlyKnown: true, ringerDetection: 0.9},
	{name: "careful", collude: true, onlyWhenFull: true, ringerDetection: 1},
	{name: "valuable", collude: true, onlyHighValue: true, ringerDetection: 1},
	{name: "patient thief", collude: true, honestUntil: 0.3, onlyWhenFull: true, onlyHighValue: true, ringerDetection: 1},
	{name: "loud when calm", collude: true, besideHonest: true, onlyWhenFull: true, ringerDetection: 1},
	{name: "garbage", wrong: 0.3},
	{name: "lazy", wrong: 0.3, lazy: true},
	{name: "flapping", drops: 0.3},
}

func attackOf(name string) attack {
	for _, a := range attacks {
		if a.name == name {
			return a
		}
	}
	return attack{}
}

// shouldCheat reports whether the colluding worker m returns the colluders' shared wrong result for
// the job g.
func (w *world) shouldCheat(g *simJob, m *simWorker) bool {
	a := &w.attack
	switch {
	case g.cheated:
		return true
	case float64(w.Jobs) < a.honestUntil*float64(w.total), a.onlyHighValue && g.value == 1:
		return false
	case a.onlyWhenFull && !w.allowanceFull(g):
		return false
	case g.ringer && w.rng.Float64() < a.ringerDetection:
		return false
	case a.besideHonest:
		return true
	}
	if a.onlyKnown && len(g.holders) == 1 && !w.known(m.key) {
		return false
	}
	// Cheat only if every worker that holds or has returned a replica of the job is an attacker.
	for _, holder := range g.holders {
		if !holder.attacks {
			return false
		}
	}
	return m.attacks
}

// allowanceFull reports whether the job's allowance for results of known workers (see world.known)
// has a balance of at least 90% of its cap. It also returns true if the job has no allowance.
func (w *world) allowanceFull(g *simJob) bool {
	if g.state.Policy.GetMaxWrongPerMillion() == 0 {
		return true
	}
	of, full := nameOf(g), w.full(nameOf(g))
	return w.accounts.Balance(of, eventv1.Backing_BACKING_KNOWN) >= full.Of(eventv1.Backing_BACKING_KNOWN).Cap*9/10
}
