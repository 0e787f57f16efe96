package liveness

import (
	"math/rand/v2"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/hosttest"
)

// A fault injects one failure into the simulation. It returns when the failure is over.
type fault func(*simulation, *rand.Rand)

// faults lists the faults that can happen in the simulation's topology.
func (s *simulation) faults() []fault {
	all := []fault{(*simulation).restartProcess, (*simulation).restartWorker, (*simulation).disturbWorker, (*simulation).sabotageTask}
	if s.eventStore != nil {
		elections := []fault{(*simulation).disturbLogNode, (*simulation).disturbLogNode, (*simulation).disturbLogNode, (*simulation).resignLeader}
		if s.eventStore.onlyElections {
			return elections
		}
		all = append(all, elections...)
	}
	if s.topology != embedded {
		all = append(all, (*simulation).loseLogEverywhere, (*simulation).loseLogAtOneNode)
	}
	if len(s.nodes) > 1 {
		all = append(all, (*simulation).restartProcess, (*simulation).freezeNode, (*simulation).disturbPeers, (*simulation).disturbPeers)
	}
	return all
}

// duration returns a random length for a fault, from a few milliseconds to longer than every
// timeout.
func duration(random *rand.Rand) time.Duration {
	if random.IntN(25) == 0 {
		return between(random, 30*time.Second, time.Minute)
	}
	return between(random, 0, pick(random, []time.Duration{50 * time.Millisecond, 2 * time.Second, 6 * time.Second, 20 * time.Second}))
}

// disturb puts the simulated connections that the valves control into one of the given conditions
// for a random time.
func (s *simulation) disturb(random *rand.Rand, name string, valves []*valve, conditions ...hosttest.Condition) {
	c, d := pick(random, conditions), duration(random)
	s.note("%s: %s for %v", name, [...]string{hosttest.Lossy: "lossy", hosttest.Stalled: "stalled", hosttest.Down: "down"}[c], d)
	for _, v := range valves {
		defer v.impose(c)()
	}
	time.Sleep(d)
}

func (s *simulation) loseLogEverywhere(random *rand.Rand) {
	var valves []*valve
	for _, n := range s.nodes {
		valves = append(valves, &n.toLog)
	}
	s.disturb(random, "the log", valves, hosttest.Stalled, hosttest.Down)
}

func (s *simulation) loseLogAtOneNode(random *rand.Rand) {
	n := pick(random, s.nodes)
	s.disturb(random, n.name+" to the log", []*valve{&n.toLog}, hosttest.Stalled, hosttest.Down)
}

// freezeNode stalls all connections of a node. To the others it looks like a paused process.
func (s *simulation) freezeNode(random *rand.Rand) {
	n := pick(random, s.nodes)
	s.disturb(random, "all connections of "+n.name, []*valve{&n.toLog, &n.toPeers, &n.toWorkers}, hosttest.Stalled)
}

func (s *simulation) disturbPeers(random *rand.Rand) {
	n := pick(random, s.nodes)
	s.disturb(random, n.name+" to its peers", []*valve{&n.toPeers}, hosttest.Lossy, hosttest.Stalled, hosttest.Down)
}

func (s *simulation) disturbWorker(random *rand.Rand) {
	w := pick(random, s.workers)
	s.disturb(random, "the uplink of "+w.name, []*valve{&w.uplink}, hosttest.Stalled, hosttest.Down)
}

func (s *simulation) restartProcess(random *rand.Rand) {
	n := pick(random, s.nodes)
	if n.restarting.Swap(true) {
		return
	}
	defer n.restarting.Store(false)
	s.restart(random, n.name, n.process.Load())
	s.start(n)
}

func (s *simulation) restartWorker(random *rand.Rand) {
	w := pick(random, s.workers)
	if w.restarting.Swap(true) {
		return
	}
	defer w.restarting.Store(false)
	s.restart(random, w.name, w)
	s.startWorker(w)
}

type stoppable interface {
	stop()
	crash()
}

// restart stops or kills a program, and returns when it is time to start it again.
func (s *simulation) restart(random *rand.Rand, name string, program stoppable) {
	d := duration(random)
	if random.IntN(3) == 0 {
		s.note("%s is stopped for %v", name, d)
		program.stop()
	} else {
		s.note("%s is killed for %v", name, d)
		program.crash()
	}
	time.Sleep(d)
}

func (s *simulation) sabotageTask(random *rand.Rand) {
	w := pick(random, s.workers)
	switch random.IntN(3) {
	case 0:
		s.note("%s fails its next task", w.name)
		w.runner.fails.Store(true)
	case 1:
		s.note("%s hangs in its next task", w.name)
		w.runner.hangs.Store(true)
	default:
		s.note("%s lies about its next task", w.name)
		w.runner.lies.Store(true)
	}
}
