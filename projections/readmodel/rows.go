package readmodel

import (
	"time"

	pipelineactor "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// JobRow is the summary of a job that appears in lists. The times of events that have not happened
// are zero.
type JobRow struct {
	ID       string
	State    operatorv1.JobState
	Kind     eventv1.JobKind // never unspecified
	Tenant   string
	Pipeline string // empty if the job is not part of a pipeline, or is a segment
	Stage    uint32
	Chunk    uint32
	Module   []byte // SHA-256 of the validated module
	Priority int32
	MinTier  uint32

	Round        uint32 // current round, from 1
	Wave         uint32 // current wave of the round, from 1
	Slots        uint32 // slots opened in the current round
	Returned     uint32 // results recorded in the current round
	Mismatches   uint32 // waves whose results disagreed, in all rounds
	Attempts     uint32 // dispatches to workers, in all rounds
	Contradicted uint32 // slots whose result the verdict contradicts

	Submitted time.Time
	Decided   time.Time // when the job was verified, dead-lettered, cancelled or discarded

	Basis    eventv1.VerdictBasis     // set only if verified
	Checksum []byte                   // checksum of the accepted result; set only if verified
	Reason   eventv1.DeadLetterReason // set only if dead-lettered or discarded
	Detail   string                   // reason why the job was dead-lettered, cancelled or discarded
	Position events.Position          // log position of the job's first record

	SegmentOf string                    // for a segment, the job of its chunk
	Progress  *operatorv1.ChunkProgress // nil unless the job was meant to run in segments
}

// Job is a job with its full history.
type Job struct {
	JobRow
	Spec       *eventv1.JobSpec // without a ringer's expected checksum
	Policy     *eventv1.JobPolicy
	Verdict    *eventv1.TaskVerified    // nil if there is no verdict
	DeadLetter *eventv1.JobDeadLettered // nil unless the job was dead-lettered in the current round
	By         string                   // user who cancelled or discarded the job
	// ReplacedBy is the ID of the edited copy that replaces a discarded job. The copy's
	// Spec.Replaces refers back to this job.
	ReplacedBy string
	Refereeing bool                    // whether a request to the referee is pending
	Referee    *eventv1.RefereeDecided // the referee's decision in the current round, or nil; one that only confirms a verdict is omitted

	Votes       []Vote       // votes of the current round, by descending Groups and then by checksum
	Waves       []Wave       // waves of all rounds, in order
	Assignments []Assignment // slots of all rounds, in order

	// SegmentJobs has the IDs of the latest segments that the job may have submitted, newest first. An open job waits for
	// the first.
	SegmentJobs []string
}

// Vote is a set of identical results.
type Vote struct {
	Checksum []byte
	Status   eventv1.ResultStatus
	Misfit   eventv1.OutputMisfit // how the output violates the job's output constraints, if it does
	Slots    []uint32
	Groups   uint32 // number of distinct identity groups, which is the weight of the vote
	Decided  bool   // whether the verdict accepted this result
}

// Wave is a set of slots that were opened together.
type Wave struct {
	Round, Wave      uint32
	FirstSlot, Slots uint32
	Opened           time.Time
	Why              string          // reason for opening the wave; empty for the first wave of the first round
	Mismatch         []*eventv1.Vote // the disagreeing votes; nil if there was no mismatch
}

// SlotState is the state of a replica slot.
type SlotState string

// These are the states of a slot.
const (
	SlotWaiting      SlotState = "waiting"
	SlotDispatched   SlotState = "dispatched"
	SlotRunning      SlotState = "running"
	SlotReturned     SlotState = "returned"
	SlotDeadLettered SlotState = "dead_lettered"
	SlotCancelled    SlotState = "cancelled"
)

// Assignment is one replica slot of a job.
type Assignment struct {
	Slot        uint32
	Round, Wave uint32
	State       SlotState
	Failure     eventv1.SlotFailure  // set only if dead-lettered
	Spare       *eventv1.SpareOpened // set if the slot was opened as a spare
	Attempts    []Attempt            // oldest first
}

// Attempt is one dispatch of a slot to a worker. The times of events that have not happened are
// zero.
type Attempt struct {
	Job     string
	Slot    uint32
	Attempt uint32 // attempt number, from 1
	Worker  []byte // ed25519 public key
	Group   string // identity group

	Dispatched  time.Time
	Acked       time.Time
	Ended       time.Time
	AckDeadline time.Time
	RunDeadline time.Time // zero until acknowledged

	Outcome  Outcome
	Rejected eventv1.RejectReason // set only for OutcomeRejected
	Detail   string               // explanation of a loss, rejection or cancellation
	Counts   bool                 // whether the attempt was lost and counts towards the slot's attempt limit

	// The following fields, except Position, describe the returned result.
	Status       eventv1.ResultStatus
	Misfit       eventv1.OutputMisfit // how the output violates the job's output constraints, if it does
	Checksum     []byte               // consensus checksum
	Output       *eventv1.BlobRef
	Fuel         uint64
	RunMs        uint32 // run time in milliseconds; 0 if not measured
	Attested     bool   // whether the worker signed the result
	Contradicted bool   // whether the verdict contradicts the result
	Position     events.Position
}

// PipelineRow is the summary of a pipeline that appears in lists.
type PipelineRow struct {
	ID           string
	State        operatorv1.PipelineState
	Name         string
	Tenant       string
	Stage        uint32 // the current stage, or the last one that ran
	Stages       uint32
	Chunks       uint32 // number of chunks in that stage
	Settled      uint32 // number of chunks in that stage whose job has ended
	StageFailed  uint32 // number of those ended chunks that failed
	StageStarted time.Time
	Failed       uint32 // number of dead-lettered jobs in all stages
	Reused       uint32 // number of chunks in all stages that took an earlier verdict
	Resumptions  uint32
	MoreChunks   bool // whether the client has yet to complete the input
	Tainted      bool // whether a stage has used an output that was later found to be wrong
	Submitted    time.Time
	Ended        time.Time
	Detail       string // reason why the pipeline failed or was cancelled
	By           string // user who cancelled the pipeline
	OutputBytes  uint64
	Position     events.Position // log position of the pipeline's first record
	// Sample is nil if the pipeline has no sample. Unless the pipeline has completed, it shows the
	// progress of the checks and claims no bound.
	Sample *eventv1.SampleReport
	Bound  uint32 // the requested max_wrong_per_million, or 0
	Title  string // the public title of the first stage, if any
	Pool   string
}

// Pipeline is a pipeline with its stages.
type Pipeline struct {
	PipelineRow
	Spec     *eventv1.PipelineSpec // with the changes that resumptions made
	Progress []Stage               // one element per stage of Spec, and per further level of a reduction
	Caught   [][]byte              // keys of the first 100 workers that the pipeline distrusts
}

// CheckResumable returns nil if the pipeline can be resumed once it has failed or was cancelled, and
// otherwise the pipeline entity's reason.
func (p *Pipeline) CheckResumable() error {
	s := pipelineactor.State{Phase: pipelineactor.Failed, Spec: p.Spec, Tainted: p.Tainted, Resumptions: p.Resumptions}
	if p.MoreChunks {
		s.InputDeadlineUs = 1
	}
	return s.CheckResumable()
}

// Stage is the progress of one stage of a pipeline.
type Stage struct {
	Stage     uint32
	Spec      *eventv1.StageSpec
	Repeats   bool // whether the stage is a level of a reduction and another level follows
	Name      string
	Module    []byte
	Manifest  *eventv1.BlobRef // nil until the stage's input is split into chunks
	Chunks    uint32           // 0 until the stage's input is split into chunks
	Settled   uint32
	Failed    uint32 // number of chunks whose job is dead-lettered
	Reused    uint32 // number of settled chunks that took an earlier verdict
	Started   time.Time
	Completed time.Time
	// Resumption is the number of times that the pipeline had been resumed or rewound when the stage started.
	Resumption uint32
}

// Chunk is one chunk of a stage.
type Chunk struct {
	Chunk  uint32
	Job    string // ID of the chunk's job, which may not have been submitted yet
	Reused bool   // whether Job is an earlier job whose verdict the chunk took
	State  operatorv1.JobState
	Output *eventv1.BlobRef // set only if verified
}

// WorkerState summarises whether a worker can receive work. If several states apply, the precedence
// is banned, rejected, draining, quarantined, connected. A worker is quarantined only while it is
// connected, because the end of a quarantine is not recorded while it is not.
type WorkerState string

// These are the states of a worker.
const (
	WorkerConnected    WorkerState = "connected"
	WorkerDisconnected WorkerState = "disconnected"
	WorkerRejected     WorkerState = "rejected"
	WorkerDraining     WorkerState = "draining"
	WorkerBanned       WorkerState = "banned"
	WorkerQuarantined  WorkerState = "quarantined"
)

// WorkerStates lists all worker states. The database stores a state as its index in this slice.
var WorkerStates = []WorkerState{WorkerConnected, WorkerDisconnected, WorkerRejected, WorkerDraining, WorkerBanned, WorkerQuarantined}

// Worker describes a worker: its claimed and benchmarked capabilities, and its track record.
type Worker struct {
	Key        []byte // ed25519 public key
	Owner      []byte // empty if the worker has no owner
	State      WorkerState
	Connected  bool
	Tier       uint32           // 0 if the worker has no tier
	Claim      *eventv1.Profile // self-reported capabilities; nil if not yet reported
	Proven     *eventv1.Proven  // benchmark results, or nil
	Group      string
	Node       string // orchestrator member that the worker is or was last connected to
	Record     *eventv1.Tally
	ChunkBytes uint64 // chunk size offered to the worker
	Rejection  eventv1.RejectionReason
	Detail     string // explanation of State
	Registered time.Time
	LastSeen   time.Time
	Sessions   uint64 // total number of sessions so far
	NameHidden bool   // whether public pages omit the display name
	// Truncated means that the row was built from a snapshot, whose time is in Registered. The worker registered
	// earlier, and Sessions and the record's Refuted and Redone count only from then.
	Truncated bool
	Position  events.Position
}

// Session is one connection of a worker.
type Session struct {
	ID        []byte
	Group     string
	Node      string
	Connected time.Time
	Ended     time.Time // zero while the session is open
	Why       string    // reason why the session ended
}

// DeadLetter is a job that could not be completed and has not been discarded.
type DeadLetter struct {
	Job      string
	Reason   eventv1.DeadLetterReason
	Detail   string
	Tenant   string
	Pipeline string
	Stage    uint32
	Chunk    uint32
	Kind     eventv1.JobKind
	Module   []byte
	Round    uint32
	Attempts uint32
	At       time.Time
}

// Verdict describes a verified job.
type Verdict struct {
	Job          string
	Tenant       string
	Pipeline     string
	Kind         eventv1.JobKind
	Basis        eventv1.VerdictBasis
	Checksum     []byte
	Fuel         uint64
	Agreeing     []uint32 // slots whose results agree with the verdict
	Contradicted []uint32 // slots whose results the verdict contradicts
	Round, Wave  uint32
	Returned     uint32 // number of results that the verdict is based on
	Votes        []Vote
	Submitted    time.Time
	Decided      time.Time
	Position     events.Position // log position of the verdict
}

// Mismatch is a wave whose results did not agree.
type Mismatch struct {
	Job      string
	Tenant   string
	Pipeline string
	Kind     eventv1.JobKind
	State    operatorv1.JobState // current state of the job
	Round    uint32
	Wave     uint32
	Votes    []*eventv1.Vote
	At       time.Time
	Position events.Position
}

// Module is the result of validating a module.
type Module struct {
	Original []byte
	Admitted *eventv1.ModuleAdmitted // nil if the module was rejected
	Refused  *eventv1.ModuleRefused  // nil if the module was accepted
	At       time.Time
	Position events.Position
}

// Point holds the event counts for one step of a throughput series.
type Point struct {
	At           time.Time // start of the step
	Submitted    uint64
	Verified     uint64
	DeadLettered uint64
	Cancelled    uint64 // includes discarded jobs
	Mismatches   uint64
	Dispatched   uint64
	Stripped     uint64 // attempts that were lost
	Rejected     uint64 // results that were rejected
	Events       uint64 // records of all types
}
