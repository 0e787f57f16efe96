package sample

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A View is a running pipeline as its [Planner] sees it.
type View struct {
	Run         Run
	Bound       uint32 // the requested max_wrong_per_million, or 0
	Chunks      uint32 // of the current stage, so far
	MoreChunks  bool   // the client is still adding chunks
	Complete    bool   // every chunk of the stage has an outcome
	LaterStages uint32 // the least number of stages that follow
	Window      uint32 // the limit on open recomputations
	Resumptions uint32
	IDs         chunkstate.IDs
	// Submission returns the effect that submits a chunk of the current stage. It is safe for concurrent use.
	Submission func(chunk uint32) actors.SubmitChunks
}

// Config configures a [Planner].
type Config struct {
	Pipeline string
	Secret   []byte // the keys of the draws derive from it
	// Referees is the number of machines that compute for the referee. With 0, nothing is checked.
	Referees int
	// WrongResults is the number of refuted results that lead to a quarantine.
	WrongResults int
}

// A Planner drives the checks of one pipeline. Its user shows it each new state, runs the checks that
// [Planner.Next] returns, and sends the pipeline each [Planner.Command]. It holds nothing that must
// survive a crash, and the pipeline validates its commands. Times count from its creation.
type Planner struct {
	cfg    Config
	view   View
	caught map[voter][]byte // the keys of all workers that were caught since the pipeline began

	suspects   suspects
	order      *order // nil unless the current stage has a draw whose key is known
	drawnAt    uint32 // the number of outputs at that draw
	drawnAtEnd bool   // every chunk had an outcome by then
	size       sizeCache
	turn       bool // the draw, and not a suspect, has the next check

	busy     map[ref]bool // the chunks that Next has returned, until their results are in a command
	early    earlyResults
	finished []finishedCheck
	failures map[ref]int
	failed   string // why the pipeline must fail

	cpuUsed, cpuWait time.Duration // the sums of Answer.Used and Answer.Delayed

	paces map[ref]pace // of the running checks that report their progress
	// deferAt is the time before which the pipeline needs no new estimate. It is 0 until the current wait has had one.
	deferAt time.Duration

	wait       waitClock
	progressed time.Duration // when a worker's result last arrived, or a recomputation began
}

type finishedCheck struct {
	stage  uint32
	result *eventv1.ChunkCheck
	due    time.Duration
}

// NewPlanner returns a planner for a pipeline with the given state.
func NewPlanner(cfg Config, v View) *Planner {
	p := &Planner{cfg: cfg, view: v, caught: map[voter][]byte{}, busy: map[ref]bool{}, early: newEarlyResults()}
	p.paces = map[ref]pace{}
	p.wait.left = checkDeadline
	p.Reset(0)
	return p
}

// Reset rebuilds the planner's queues. Call it when a command may have been lost.
func (p *Planner) Reset(now time.Duration) {
	v := p.view
	p.view.Run = Run{}
	p.suspects = newSuspects()
	p.order = nil
	p.failures = map[ref]int{}
	p.failed = ""
	p.Observe(v, now)
}

// Observe follows the pipeline to a later state.
func (p *Planner) Observe(v View, now time.Duration) {
	old := p.view
	p.view = v
	if v.Resumptions != old.Resumptions {
		p.early = newEarlyResults()
		p.Reset(now)
		return
	}
	r := &p.view.Run
	if p.order != nil && p.order.draw != r.current().draw.GetDraw() {
		p.order = nil
	}
	for i := range r.Stages() {
		p.noteChanges(&old.Run, i, now)
	}
	p.suspects.noteDistrust(r)
	if p.order == nil {
		p.endWait(now)
		p.followDraw()
	}
	if p.order != nil {
		p.order.extend(v.Chunks)
	}
	if v.Complete && !r.Closed() && len(p.suspects.distrusted) == 0 {
		p.wait.begin(now)
	} else {
		p.endWait(now)
	}
}

func (p *Planner) endWait(now time.Duration) {
	p.wait.end(now)
	p.deferAt = 0
}

// followDraw sets the order, unless there is no draw, or another process has made it with its own secret.
func (p *Planner) followDraw() {
	s := p.view.Run.current()
	key := KeyOf(p.cfg.Secret, p.cfg.Pipeline, s.draw.GetDraw())
	if p.view.Run.IsKey(key[:]) {
		p.order = newOrder(key, s.draw.Draw)
		p.drawnAt = s.Verified()
		p.drawnAtEnd = p.view.Complete
	}
}

// noteChanges indexes the chunks of a stage that differ from those of an earlier state.
func (p *Planner) noteChanges(old *Run, stage uint32, now time.Duration) {
	var before chunkstate.Table
	if stage < old.Stages() {
		before = old.Chunks(stage)
	}
	for n, c := range p.view.Run.Chunks(stage).Since(before) {
		at := ref{Stage: stage, Chunk: n}
		was := before.At(n)
		if !c.Checked {
			p.progressed = now
		}
		if p.order != nil && (was.Verified != c.Verified || was.Settled != c.Settled) {
			p.order.ranks = nil
		}
		p.suspects.noteVotes(at, was, c, p.caught)
		p.enqueue(at)
	}
}

// enqueue puts a chunk in the queues that its state calls for.
func (p *Planner) enqueue(at ref) {
	p.suspects.noteTrust(&p.view.Run, at)
	c := p.chunk(at)
	p.early.note(at, c)
	if c.Failed() && p.view.Bound > 0 {
		p.suspects.omitted.push(at)
	}
	if p.order != nil && at.Stage == p.stage() && !c.Checked {
		p.order.add(at.Chunk)
	}
}

// Catch reports workers that were banned or that the referee has caught, in any job.
func (p *Planner) Catch(workers [][]byte) {
	for _, key := range workers {
		v := chunkstate.VoterOf(key)
		if _, known := p.caught[v]; known {
			continue
		}
		p.caught[v] = slices.Clone(key)
		if w := p.suspects.workers[v]; w != nil && len(w.chunks) > 0 && !p.view.Run.distrusts(v) {
			p.suspects.pending = append(p.suspects.pending, p.caught[v])
		}
	}
}

// Waits reports whether a stage waits only for its sample to be closed.
func (p *Planner) Waits(stage uint32) bool { return p.wait.active && stage == p.stage() }

func (p *Planner) stage() uint32                  { return p.view.Run.Stages() - 1 }
func (p *Planner) chunk(at ref) chunkstate.Record { return p.view.Run.Chunk(at.Stage, at.Chunk) }
