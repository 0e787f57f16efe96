package actors

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An Effect is an action that an entity asks the host to perform as a consequence of its facts. The
// host performs each effect at least once. Effects are repeated after a restart, so every receiver
// must handle duplicates.
//
// On the embedded log, effects between entities run as soon as the log has accepted the facts,
// before it has synced them. This is safe because the log is ordered: a crash can lose only a
// suffix of it. Effects that leave the process, such as the delivery of a task, wait until the
// facts are durable. See "Durability" in docs/explanation/architecture.md.
type Effect interface{ effect() }

// Tell sends a command to an entity. The host sets the command's time.
type Tell struct {
	To      Address
	Command *eventv1.Command
}

// Arm sets the entity's only timer, replacing any previous one. At the deadline the entity receives
// the command, even if it has been evicted from memory in the meantime.
type Arm struct {
	AtUs int64
	// LongestMs is an upper bound on the time until the deadline, in case the clock has been
	// adjusted since AtUs was computed. It is 0 if no bound is known.
	LongestMs uint32
	Command   *eventv1.Command
}

// Disarm cancels the entity's timer.
type Disarm struct{}

// Seek asks the dispatcher to find a worker for each of the given slots of a job.
type Seek struct {
	Job      string
	Spec     *eventv1.JobSpec
	Policy   *eventv1.JobPolicy
	Slots    []uint32
	Excluded [][]byte // workers that lost one of the slots; they are avoided while another worker is eligible
	Used     []Holder // workers that have already returned a result; they must not get another slot
	Barred   []Holder // workers that must not get a slot; for a ringer, those of the original job
	SinceUs  int64    // submission time of the job; older jobs are served first
}

// A Holder is a worker, with its identity group, that holds or held a slot of a job.
type Holder struct {
	Slot   uint32
	Worker []byte
	Group  string
}

// Hold informs the dispatcher after a restart that a worker holds a slot.
type Hold struct {
	Job    string
	Holder Holder
	Spec   *eventv1.JobSpec   // filled in by the host, if it has the job's spec
	Policy *eventv1.JobPolicy // filled in with Spec
}

// Release informs the dispatcher that a worker no longer holds a slot. Returned is true if the
// worker returned a result.
type Release struct {
	Job      string
	Holder   Holder
	Returned bool
}

// Withdraw informs the dispatcher that an open job no longer needs one of its slots. The slot stops
// waiting, and its last worker may take another slot of the job.
type Withdraw struct {
	Job  string
	Slot uint32
}

// Forget informs the dispatcher that a job is decided, so that it removes the job's waiting slots
// from the queue.
type Forget struct{ Job string }

// A Task describes an attempt for the courier, the component that delivers it to the worker.
type Task struct {
	Job                string
	Slot               uint32
	Attempt            uint32
	Token              uint64
	Worker             []byte
	Group              string
	AckDeadlineUs      int64
	ExecutionTimeoutMs uint32
	Acked              bool
	SubmittedUs        int64              // of the job; filled in by the host
	Spec               *eventv1.JobSpec   // filled in by the host
	Policy             *eventv1.JobPolicy // filled in by the host
}

// Deliver passes an attempt to the courier. Restored is true if the attempt was delivered before a
// restart, in which case the courier waits for the worker to resume it.
type Deliver struct {
	Task     Task
	Restored bool
}

// Recall asks a worker to abort an attempt.
type Recall struct {
	Worker []byte
	Token  uint64
	Reason string
}

// Referee requests a run of the job's chunk in the orchestrator's own sandbox. The job receives the
// outcome in a RecordReferee command.
type Referee struct {
	Job  string
	Spec *eventv1.JobSpec
	// Candidates are the competing results. The referee may be able to refute some of them by
	// computing only a part of the chunk. If it is nil, the whole chunk must be run.
	Candidates []Candidate
	Check      *Check // nil if the votes did not decide
	Again      bool   // true for a recheck of an existing verdict, which is not urgent
	// Spots is the seed that selects the parts of the only candidate to recompute in a spot check.
	// If it is nil, the whole result is recomputed.
	Spots []byte
	// Failure is set if the votes say that the module fails. If Brief is set too, and the referee has
	// confirmed another failure in the job's pipeline, they stand unless it answers within a few seconds.
	Failure, Brief bool
	// ClaimedFuel is set if the votes have decided, and the run only checks the fuel that they claim.
	ClaimedFuel uint64
}

// A Candidate is one of the distinct results of a job.
type Candidate struct {
	Slots   []uint32
	Workers [][]byte // the worker of each slot, in the order of Slots
	Status  eventv1.ResultStatus
	Fuel    uint64
	Output  *eventv1.BlobRef
}

// A Check is a verification, by the referee, of a result that won the vote and was then selected at
// random. Its price is the amount that the job's budget of wrong results (see package allowance)
// loses if the result is wrong. The price is reserved until the referee has answered.
type Check struct {
	Policy  *eventv1.JobPolicy
	Price   int64           // in billionths of a wrong result
	Backing eventv1.Backing // selects the account that pays
	Draw    *eventv1.Draw   // the draw that selected the check, or nil if there was none
}

// SubmitChunks submits the jobs [From, To) of a pipeline's stage. Manifest lists their inputs.
type SubmitChunks struct {
	Pipeline   string
	Spec       *eventv1.PipelineSpec
	Stage      uint32
	Work       *eventv1.StageSpec // the stage's spec, which a resumption may have changed
	Resumption uint32             // the number of times that the pipeline has been resumed
	Reuse      bool               // a chunk takes an earlier verdict instead, if there is one
	MayExist   bool               // with Reuse, some of the jobs may have been submitted already; their chunks keep them
	Manifest   *eventv1.BlobRef
	First      uint32 // the number of the manifest's first chunk
	From, To   uint32
}

// CancelChunks cancels the open jobs [From, To) of a pipeline's stage.
type CancelChunks struct {
	Pipeline   string
	Stage      uint32
	Resumption uint32 // as in the SubmitChunks that submitted the jobs
	From, To   uint32
	Reason     string
	Prefixed   bool // the pipeline's spec has prefixed_jobs
}

// GatherStage collects the outputs of a stage as the input of the next one. It splits them into new
// chunks if Recut is set, and joins them in groups if Reduce is set. The host then sends StartStage
// for the next stage.
type GatherStage struct {
	Pipeline   string
	Stage      uint32 // the stage to start
	Outputs    []*eventv1.BlobRef
	ChunkBytes uint64 // see StageSpec.chunk_bytes
	Recut      bool
	Reduce     bool
	HasProof   bool   // the stage's jobs have proofs, which limits their inputs
	Rewinds    uint32 // see StartStage.rewinds
}

// RecomputeChunks submits new jobs for chunks whose results came from workers that were caught.
type RecomputeChunks struct {
	Pipeline string
	Spec     *eventv1.PipelineSpec
	Stage    uint32
	Work     *eventv1.StageSpec
	Jobs     []Recomputation
}

// A Recomputation is one of the jobs of RecomputeChunks.
type Recomputation struct {
	Job      string
	Original string // the job whose computation it repeats
	Chunk    uint32
	Number   uint32 // see JobSpec.recomputation
	Barred   []*eventv1.Party
}

// CancelJobs is like CancelChunks for the jobs of RecomputeChunks.
type CancelJobs struct {
	Pipeline string
	Jobs     []string
	Reason   string
}

// DiscardJobs discards those of a pipeline's jobs that are dead letters, before its later SubmitChunks effects run.
type DiscardJobs struct {
	Pipeline string
	Jobs     []string
	By       string
	Reason   string
}

// AdvanceChain submits the next segment of a job, or records it if it has ended. The host sends RecordSegments or
// DropSegments to the job.
type AdvanceChain struct{ Chain segment.Chain }

// CancelSegment cancels a segment of a job, after any AdvanceChain that may submit it.
type CancelSegment struct{ Job, Segment string }

// NotifyChain makes a job look at its current segment, whose facts are durable.
type NotifyChain struct{ Job string }

// SettleChunk reports a job's outcome to its pipeline. The host coalesces these effects into
// SettleJobs commands.
type SettleChunk struct {
	Pipeline string
	Stage    uint32
	Job      *eventv1.SettledJob
}

// DeliverCorrection reports a corrected outcome to the pipelines that took the wrong one. When all
// of them have handled it, the host sends ConfirmCorrection to the job.
type DeliverCorrection struct {
	Job     string
	Round   uint32
	Reports []SettleChunk
	Chain   *Tell // set instead of Reports for a segment
}

// CountWork adds to a worker's reliability record. The host coalesces these effects into RecordWork
// commands.
type CountWork struct {
	Worker    []byte
	Delta     *eventv1.Tally
	FuelPerMs uint64
	// OutvotedIn is the job in which votes alone contradicted the worker, if the referee could check
	// its verdict.
	OutvotedIn string
	FailedAtUs int64 // approximate time at which the task in Delta.Redone was assigned
	Redo       *Redo // set with Delta.Redone, which counts only if the referee confirms it
}

// A Redo is the next worker's completion of a task that a worker lost.
type Redo struct {
	Result   *eventv1.ResultReturned
	EasyMs   uint32 // the time within which the referee must get the same result
	TimedOut bool   // the task was lost to a timeout
}

func (Tell) effect()              {}
func (Arm) effect()               {}
func (Disarm) effect()            {}
func (Seek) effect()              {}
func (Hold) effect()              {}
func (Release) effect()           {}
func (Forget) effect()            {}
func (Withdraw) effect()          {}
func (Deliver) effect()           {}
func (Recall) effect()            {}
func (Referee) effect()           {}
func (SubmitChunks) effect()      {}
func (CancelChunks) effect()      {}
func (GatherStage) effect()       {}
func (RecomputeChunks) effect()   {}
func (DiscardJobs) effect()       {}
func (CancelJobs) effect()        {}
func (SettleChunk) effect()       {}
func (DeliverCorrection) effect() {}
func (AdvanceChain) effect()      {}
func (CancelSegment) effect()     {}
func (NotifyChain) effect()       {}
func (CountWork) effect()         {}

// SlotID returns the ID of the assignment entity for a slot of a job.
func SlotID(job string, slot uint32) string {
	return job + "-" + strconv.FormatUint(uint64(slot), 10)
}

// ParseSlotID is the inverse of SlotID.
func ParseSlotID(id string) (job string, slot uint32, err error) {
	i := strings.LastIndexByte(id, '-')
	if i < 0 {
		return "", 0, fmt.Errorf("malformed slot id %q", id)
	}
	n, err := strconv.ParseUint(id[i+1:], 10, 32)
	if err != nil {
		return "", 0, fmt.Errorf("malformed slot id %q", id)
	}
	return id[:i], uint32(n), nil
}

// JobAddress returns the address of a job.
func JobAddress(id string) Address { return Address{Room: JobType, ID: id} }

// SlotAddress returns the address of the assignment entity for a slot of a job.
func SlotAddress(job string, slot uint32) Address {
	return Address{Room: AssignmentType, ID: SlotID(job, slot)}
}

// PipelineAddress returns the address of a pipeline.
func PipelineAddress(id string) Address { return Address{Room: PipelineType, ID: id} }

// WorkerAddress returns the address of the worker with the given public key.
func WorkerAddress(key []byte) Address { return Address{Room: WorkerType, ID: fmt.Sprintf("%x", key)} }
