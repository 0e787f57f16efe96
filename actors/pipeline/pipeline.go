// Package pipeline implements the state machine of a pipeline, the unit of work that a client
// submits. A pipeline is a sequence of stages. Each stage applies a module to a list of chunks, and
// its outputs are the input of the next stage.
//
// Every chunk of every stage is settled once, meaning that the outcome of its job is recorded. The
// window limits how many jobs are open at a time. It begins at [Window], and the host adjusts it to
// the fleet's capacity. The package neither reads nor splits data; the host does that.
//
// A stage's input consists of parts, each of which is listed in a manifest. A client can add parts
// to the first stage while it runs, and that stage ends only after the client has ended the input.
//
// A chunk whose job was dead-lettered leaves a hole in the stage's output. A pipeline tolerates up
// to max_failures holes over all of its stages. The next stage receives only the verified outputs,
// in order and without gaps, so the same chunk number in two stages may refer to different data. A
// stage without any verified output always fails the pipeline.
//
// If a job is requeued, or replaced by an edited copy, while its stage is running, its chunk is
// reopened. The stage then waits for that job, which can fill the hole. Only one job at a time
// holds the claim to a chunk. A competing job is cancelled, as is a job that is reopened after its
// stage has ended. Reopened chunks do not count towards the window.
//
// A chunk can take the verdict of an earlier job instead of having its own. A stage that reduces is
// repeated, under a new stage number each time, until it has one chunk. It tolerates no holes.
//
// A pipeline that has failed or was cancelled keeps the outputs of its stage, and can be resumed. The
// chunks without an outcome then get new jobs, because their old ones were cancelled.
//
// If the spec has a sample, a stage completes only when the referee's checks of it have ended, and no
// outcome of any stage depends on a worker that was caught; see package sample. If an output of a
// completed stage changes, the pipeline is rewound to that stage, and runs the later ones again.
package pipeline

import (
	"errors"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors are the refusals of the pipeline entity.
var (
	ErrNotFound        = errors.New("no such pipeline")
	ErrInvalid         = errors.New("pipeline is malformed")
	ErrRequestConflict = errors.New("a different pipeline was already submitted with this request id")
	ErrEnded           = errors.New("pipeline has ended")
	ErrNotGathering    = errors.New("pipeline is not waiting to start this stage")
	ErrInputConflict   = errors.New("the chunks do not continue the pipeline's input")
	ErrNotResumable    = errors.New("pipeline cannot be resumed")
)

// These are the limits of a pipeline. Lengths are in bytes.
const (
	Window         = 256 // the initial and smallest limit on open jobs
	MaxWindow      = 1 << 18
	MaxStages      = 16
	MaxChunks      = 100_000 // per manifest
	MaxStageChunks = 1_000_000
	MaxParts       = 1 << 16 // per stage
	MaxName        = 128
	MaxText        = 1024 // for the by, reason and detail fields
)

// A Phase is a step in the life cycle of a pipeline.
type Phase uint8

// These are the phases of a pipeline. Completed, Failed and Cancelled end it, but the last two allow a resumption.
const (
	Absent    Phase = iota
	Running         // waiting for the jobs of the current stage
	Gathering       // the stage is complete, and the next stage's input is being prepared
	Completed
	Failed
	Cancelled
)

var phases = [...]string{"absent", "running", "gathering", "completed", "failed", "cancelled"}

// String returns the name of the phase.
func (p Phase) String() string {
	if int(p) < len(phases) {
		return phases[p]
	}
	return "unknown"
}

// State is the state of a pipeline, derived from its facts. Its messages are shared with the log
// and must not be modified.
type State struct {
	ID    string
	Phase Phase
	Spec  *eventv1.PipelineSpec

	submittedUs int64 // 0 before rules version 8

	Window      uint32 // the limit on open jobs
	MaxFailures uint32 // the spec's value, unless a resumption has changed it
	Resumptions uint32
	// Input lists the parts of the first stage. It is kept after that stage, to recognise a repeated
	// AddChunks.
	Input []Part
	// InputDeadlineUs is the time by which the client must add chunks. It is 0 if the input is complete.
	InputDeadlineUs int64

	// These fields describe the current stage, or the last one that ran.
	Stage     uint32
	Work      *eventv1.StageSpec // the stage's spec, which a resumption may have changed
	position  position
	Manifest  *eventv1.BlobRef // of the first part
	Parts     []Part
	Chunks    uint32
	Submitted uint32 // jobs were submitted for the chunks [0, Submitted)
	Settled   uint32 // number of submitted chunks whose job's outcome is recorded
	Latest    Range  // the chunks that the latest fact added to the submitted ones
	Results   Results
	Reopened  Reopened
	retried   []string // the dead letters whose chunks the latest resumption retries; see discardRetried
	resumedBy string   // the caller of that resumption

	corrections correctionSet // those that were applied in any stage

	// These fields are zero unless the pipeline has a sample.
	checks checks
	rewind rewindState

	Failures    uint32 // dead-lettered jobs of all stages
	OutputBytes uint64 // total output size, once completed
	Detail      string // the reason, if failed or cancelled
	By          string // the user who cancelled it
	Tainted     bool   // see PipelineFailed.tainted

	Deleted *eventv1.ContentDeleted // set once the pipeline has given up its content
}

// SubmitReply is the reply to SubmitPipeline. Existing is true if the pipeline had already been
// submitted.
type SubmitReply struct {
	ID       string
	Existing bool
}

// EntityType defines the pipeline entity.
var EntityType = actors.EntityType[State]{
	Name:        actors.PipelineType,
	Declaration: declaration,
	Zero:        func(id string) State { return State{ID: id} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: decideV1, 5: decideV5, 8: Decide},
	Evolve:      Evolve,
	React:       React,
	Done:        Done,
}

// Done reports whether the pipeline has ended, or was never submitted.
func Done(s State) bool { return s.Phase == Absent || s.Phase >= Completed }

// Outputs returns the verified outputs of the current stage in chunk order. For a completed
// pipeline they are its result.
func (s *State) Outputs() []*eventv1.BlobRef { return s.Results.outputs(s.Chunks) }

// Unsubmitted reports whether the running stage has chunks that wait for space in the window.
func (s *State) Unsubmitted() bool { return s.Phase == Running && s.Submitted < s.Chunks }

// Open returns the ranges of the current stage's chunks that are submitted but have no recorded
// outcome.
func (s *State) Open() []Range {
	return s.Results.open(s.Submitted, func(uint32) bool { return false })
}

// underRules4 reports whether the pipeline was accepted under rules version 4 or later, which added
// resumption and reuse. Exactly those pipelines have prefixed jobs.
func (s *State) underRules4() bool { return s.Spec.GetPrefixedJobs() }
