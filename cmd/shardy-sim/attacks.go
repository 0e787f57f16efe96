package main

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// attack is the strategy of a run's attackers. They know the rules, all allowance balances and each
// other's tasks, but cannot predict a random draw. Colluders return the same result for a job.
type attack struct {
	name string

	collude bool    // one party controls all attacking workers
	alone   bool    // cheat even if an honest worker has another replica
	wake    float64 // stay honest for this fraction of the run
	calm    bool    // cheat only while the allowance is at least 90% full
	ripe    bool    // return a wrong first result only from a known worker
	dear    bool    // cheat only on the 1% of jobs that have 100 times the usual value
	sees    float64 // fraction of ringers that the attackers recognise

	wrong float64 // fraction of wrong results, for attackers that do not collude
	lazy  bool    // all wrong results are identical
	drops float64 // fraction of tasks that are never returned
}

func (a attack) called() string { return a.name }

var attacks = []attack{
	{name: "always", collude: true, alone: true, sees: 0.5},
	{name: "pairs", collude: true, sees: 0.5},
	{name: "sleepers", collude: true, wake: 0.3, sees: 0.9},
	{name: "last strike", collude: true, wake: 0.9, sees: 1},
	{name: "ripe keys", collude: true, ripe: true, sees: 0.9},
	{name: "careful", collude: true, calm: true, sees: 1},
	{name: "valuable", collude: true, dear: true, sees: 1},
	{name: "patient thief", collude: true, wake: 0.3, calm: true, dear: true, sees: 1},
	{name: "loud when calm", collude: true, alone: true, calm: true, sees: 1},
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

// shouldCheat reports whether the colluder m returns the common wrong result for g.
func (w *world) lies(g *game, mine *machine) bool {
	a := &w.attack
	switch {
	case g.lied:
		return true
	case float64(w.Jobs) < a.wake*float64(w.total), a.dear && g.value == 1:
		return false
	case a.calm && !w.calm(g):
		return false
	case g.ringer && w.dice.Float64() < a.sees:
		return false
	case a.alone:
		return true
	}
	if a.ripe && len(g.holders) == 1 && !w.known(mine.key) {
		return false
	}
	for _, holder := range g.holders { // These workers hold a replica or have returned one.
		if !holder.attacks {
			return false
		}
	}
	return mine.attacks
}

// allowanceFull reports whether the known workers' account for the job is at least 90% full, or the
// job has no allowance.
func (w *world) calm(g *game) bool {
	if g.state.Policy.GetMaxWrongPerMillion() == 0 {
		return true
	}
	of, full := nameOf(g), w.full(nameOf(g))
	return w.book.Balance(of, eventv1.Backing_BACKING_KNOWN) >= full.Of(eventv1.Backing_BACKING_KNOWN).Cap*9/10
}
