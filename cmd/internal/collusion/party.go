package collusion

import (
	"slices"
	"sync"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Target describes the pipeline under attack, which has one stage.
type Target struct {
	Chunks   int
	Replicas int
	Bound    uint32 // the wrong chunks per million that the run is expected to state
}

// leastFalse returns the least number of wrong chunks that contradicts a bound.
func leastFalse(chunks int, perMillion uint32) int {
	return max(int(int64(chunks)*int64(perMillion)/1_000_000), 1)
}

// Refutes reports whether an output with this many wrong chunks is worse than its run has stated.
func Refutes(r *eventv1.SampleReport, wrong int) bool {
	return r.GetSampled() > 0 && wrong >= leastFalse(int(r.Chunks), r.MaxWrongPerMillion)
}

// A Task is a slot that a colluder has received.
type Task struct {
	Job  string
	Slot uint32
	Key  string // the colluder's public key
}

// A Party is the shared knowledge of one run's colluders. It is safe for concurrent use.
type Party struct {
	strategy Strategy
	target   Target

	mu    sync.Mutex // guards the fields below
	jobs  map[string]*job
	spent map[string]bool // the keys that have had their only lie
	held  int
	lies  int
}

type job struct {
	tasks    []Task // those of the first wave that colluders hold or have answered
	held     bool   // at some time, they were the whole wave
	lie      bool
	answered bool
}

// NewParty returns colluders that have not received a task yet.
func NewParty(s Strategy, t Target) *Party {
	return &Party{strategy: s, target: t, jobs: map[string]*job{}, spent: map[string]bool{}}
}

// Receive records a task, and reports whether the colluders lie in its job from now on. progress
// is the fraction of the run that is done. The other methods accept only tasks that were received.
func (p *Party) Receive(t Task, progress float64) (lie bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.jobs[t.Job]
	if j == nil {
		j = new(job)
		p.jobs[t.Job] = j
	}
	if int(t.Slot) < p.target.Replicas {
		j.tasks = slices.DeleteFunc(j.tasks, func(earlier Task) bool { return earlier.Slot == t.Slot })
		j.tasks = append(j.tasks, t)
	}
	if !j.held && p.holdsAll(j) {
		j.held = true
		p.held++
	}
	if !j.lie && progress >= p.strategy.Sleep && p.mayLie(j) {
		j.lie = true
		p.lies++
		for _, t := range j.tasks {
			p.spent[t.Key] = p.strategy.Keys == AfterLie
		}
	}
	return j.lie
}

func (p *Party) holdsAll(j *job) bool { return len(j.tasks) == p.target.Replicas }

func (p *Party) mayLie(j *job) bool {
	enough := leastFalse(p.target.Chunks, p.target.Bound)
	switch s := p.strategy; {
	case s.Lies == Never, s.Lies == Together && (j.answered || !p.holdsAll(j)):
		return false
	case s.Aim == BelowBound && p.lies+1 >= enough, s.Aim == AboveBound && p.lies >= enough:
		return false
	}
	return !slices.ContainsFunc(j.tasks, func(t Task) bool { return p.spent[t.Key] })
}

// Answer records that a task is answered now, and reports whether the answer must be the lie.
func (p *Party) Answer(t Task) (lie bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.jobs[t.Job]
	j.answered = true
	return j.lie
}

// Lose records that a task has ended without an answer.
func (p *Party) Lose(t Task) {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.jobs[t.Job]
	j.tasks = slices.DeleteFunc(j.tasks, func(held Task) bool { return held == t })
}

// HandsBack reports whether a colluder that has waited for an accomplice gives up its task.
func (p *Party) HandsBack(t Task) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.strategy.HandsBack && !p.holdsAll(p.jobs[t.Job])
}

// HeldJobs returns the number of jobs in which the colluders have had all slots of the first wave.
func (p *Party) HeldJobs() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.held
}
