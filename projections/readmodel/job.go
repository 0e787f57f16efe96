package readmodel

import (
	"google.golang.org/protobuf/proto"

	jobactor "github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	open      = operatorv1.JobState_JOB_STATE_OPEN
	verified  = operatorv1.JobState_JOB_STATE_VERIFIED
	dead      = operatorv1.JobState_JOB_STATE_DEAD_LETTERED
	cancelled = operatorv1.JobState_JOB_STATE_CANCELLED
	discarded = operatorv1.JobState_JOB_STATE_DISCARDED
)

// closedStates are the states in which a job may be pruned.
var closedStates = []operatorv1.JobState{verified, cancelled, discarded}

// A job is the in-memory form of a row of the jobs table.
type job struct {
	seq              int64
	id               string
	kind             eventv1.JobKind
	state            operatorv1.JobState
	tenant, pipeline string
	module           []byte
	submitted        int64
	jobBody

	decided      int64
	contradicted uint32
	reason       eventv1.DeadLetterReason
	verdictSeq   int64
	deadSeq      int64
	submitFact   []byte // encoded JobSubmitted; cleared once the row is stored

	stored bool
	// whether the job is stored in a row shared with other jobs; see packed.go
	packed           bool
	hasFacts         bool                     // whether keepFact was called for the job
	touched          bool                     // whether the current batch modified the job
	storedState      operatorv1.JobState      // state in the database
	storedReason     eventv1.DeadLetterReason // dead letter reason in the database
	storedDeadSeq    int64
	storedVerdictSeq int64
	loaded           []*attempt // attempts that are in memory; others are read on demand
}

// A jobFact is one of a job's less common facts, such as a mismatch or a cancellation. It is stored
// verbatim in the table "turns".
type jobFact struct {
	job, seq, at, position int64
	kind                   string
	data                   []byte
}

// job returns the job with the given ID, or nil if there is none.
func (b *batch) job(id string) *job {
	if j, ok := b.s.jobs.get(id); ok {
		return j
	}
	if b.err != nil {
		return nil
	}
	j, err := b.s.readJob(b.ctx, id)
	if j == nil && err == nil {
		j, err = b.s.readPacked(b.ctx, id)
	}
	if err != nil {
		b.fail(err)
		return nil
	}
	if j != nil {
		b.s.jobs.put(id, j)
	}
	return j
}

// touch marks the job to be written.
func (b *batch) touch(j *job) {
	if !j.touched {
		j.touched = true
		b.jobs = append(b.jobs, j)
		if j.stored {
			b.changedRows++
		} else {
			b.newRows++
		}
	}
}

func (b *batch) keepFact(j *job) {
	j.hasFacts = true
	if j.packed {
		b.touch(j)
	}
	b.facts = append(b.facts, jobFact{
		job:      j.seq,
		seq:      b.ordinal,
		at:       b.at,
		position: int64(b.rec.Pos),
		kind:     b.rec.Type,
		data:     b.data(),
	})
}

func (b *batch) foldJob(id string, fact events.Fact, p *Point) {
	if f, ok := fact.(*eventv1.JobSubmitted); ok {
		// The first record of a stream cannot have a row yet, so skip the lookup.
		if b.rec.Rev == 0 || b.job(id) == nil {
			b.submitted(id, f)
			p.Submitted++
		}
		return
	}
	if !changesJob(fact) {
		return
	}
	j := b.job(id)
	if j == nil {
		return
	}
	switch f := fact.(type) {
	case *eventv1.ReplicaReturned:
		j.returned++
		if a := b.attempt(j, f.GetSlot(), f.GetAttempt()); a != nil {
			a.recorded = true
			b.touchAttempt(a)
		}
	case *eventv1.ReplicaFailed:
		b.keepFact(j)
		return
	case *eventv1.ConsensusMismatch:
		j.mismatches++
		p.Mismatches++
		b.counts[counter{family: countTotals, a: totalMismatches}]++
		b.keepFact(j)
	case *eventv1.WaveOpened:
		j.wave = f.GetWave()
		j.slots += f.GetSlots()
		b.keepFact(j)
	case *eventv1.SpareOpened:
		j.slots++
		b.keepFact(j)
	case *eventv1.RefereeRequested:
		j.refereeing = !f.GetAgain()
		b.keepFact(j)
	case *eventv1.RefereeDecided:
		j.refereeing = false
		b.keepFact(j)
	case *eventv1.SegmentsRecorded, *eventv1.SegmentsDropped:
		j.serial++
		j.advance(fact)
	case *eventv1.TaskVerified:
		j.advance(fact)
		j.verify(f, b)
		if !f.GetCorrects() {
			p.Verified++
		}
	case *eventv1.JobDeadLettered:
		j.end(dead, b.timeOrAppended(f.GetAtUs()), clipDetail(f.GetDetail()))
		j.reason = f.GetReason()
		if j.segmentOf != "" { // The chunk's job discards it, and becomes the dead letter if the failure stands.
			j.state = discarded
		} else {
			j.deadSeq = b.ordinal
			p.DeadLettered++
		}
		if f.GetCorrects() { // The earlier verdict is withdrawn.
			j.basis = 0
			j.contradicted = 0
			j.verdictSeq = 0
			j.verdictPosition = 0
			j.verdict = nil
		}
		b.keepFact(j)
	case *eventv1.JobRequeued:
		j.state = open
		j.decided = 0
		j.reason = 0
		j.detail = ""
		j.deadSeq = 0
		j.round = f.GetRound()
		j.wave = 1
		j.slots = f.GetSlots()
		j.returned = 0
		b.keepFact(j)
	case *eventv1.JobDiscarded:
		j.end(discarded, b.timeOrAppended(f.GetAtUs()), clipDetail(f.GetReason()))
		if j.segmentOf == "" {
			p.Cancelled++
		}
		b.keepFact(j)
	case *eventv1.JobCancelled:
		j.end(cancelled, b.timeOrAppended(f.GetAtUs()), clipDetail(f.GetReason()))
		if j.segmentOf == "" {
			p.Cancelled++
		}
		b.keepFact(j)
	default:
		return
	}
	b.touch(j)
}

// changesJob reports whether a fact can change a job's rows. For the others, the job is not read back
// and stays packed. That matters for the checks of a sample, which may reach every job.
func changesJob(fact events.Fact) bool {
	switch f := fact.(type) {
	case *eventv1.VerdictReused, *eventv1.CorrectionDelivered, *eventv1.ContentDeleted, *eventv1.JobRestricted,
		*eventv1.SegmentsConfirmed:
		return false
	case *eventv1.RefereeRequested:
		return f.Sample == ""
	case *eventv1.RefereeDecided:
		return !f.Again || !f.Confirms
	}
	return true
}

// markStored records that the database has the job's current indexed columns.
func (j *job) markStored() {
	j.storedState = j.state
	j.storedReason = j.reason
	j.storedDeadSeq = j.deadSeq
	j.storedVerdictSeq = j.verdictSeq
}

func (j *job) end(s operatorv1.JobState, at int64, detail string) {
	j.state = s
	j.decided = at
	j.detail = detail
	j.refereeing = false
	j.deadSeq = 0
}

func (j *job) verify(f *eventv1.TaskVerified, b *batch) {
	j.end(verified, b.timeOrAppended(f.GetAtUs()), "")
	j.basis = f.GetBasis()
	j.contradicted = uint32(len(f.GetContradicted()))
	j.verdictSeq = b.ordinal
	j.verdictPosition = int64(b.rec.Pos)
	j.verdict = b.data()
	if f.GetCorrects() {
		return
	}
	b.counts[counter{family: countTotals, a: totalVerdicts}]++
	if !j.stored {
		b.newRows--
	}
	b.latencies.add(j, b.rec.Time)
	if j.contradicted > 0 {
		b.counts[counter{family: countTotals, a: totalContradicted}]++
	}
}

func (b *batch) submitted(id string, f *eventv1.JobSubmitted) {
	spec := f.GetSpec()
	j := &job{
		seq: b.ordinal, id: id, kind: spec.GetKind(), state: open, tenant: spec.GetTenant(), pipeline: spec.GetPipeline(),
		module: spec.GetModule(), submitted: b.timeOrAppended(f.GetAtUs()), submitFact: b.data(),
		jobBody: jobBody{
			position: int64(b.rec.Pos), stage: spec.GetStage(), chunk: spec.GetChunk(), priority: spec.GetPriority(),
			tier: spec.GetMinTier(), round: 1, wave: 1, slots: f.GetSlots(),
		},
	}
	j.noteSegments(spec)
	if j.kind == eventv1.JobKind_JOB_KIND_UNSPECIFIED {
		j.kind = eventv1.JobKind_JOB_KIND_STANDARD
	}
	if j.kind == eventv1.JobKind_JOB_KIND_STANDARD && j.pipeline != "" {
		j.reuseHash = reuseHash(jobactor.ReuseKeyOf(spec))
	}
	// An edited copy is found through the job that it replaces. A recomputation becomes the
	// job of its chunk only when the pipeline has taken its outcome.
	if j.pipeline != "" && spec.GetResumption() > 0 && spec.GetReplaces() == "" && spec.GetRecomputation() == 0 {
		if p := b.pipeline(j.pipeline); p != nil && spec.GetResumption() >= p.resumptions {
			b.chunkJobs = append(b.chunkJobs, chunkJob{pipeline: p.seq, stage: j.stage, chunk: j.chunk, job: id})
		}
	}
	if len(spec.GetKnownChecksum()) > 0 {
		f = proto.CloneOf(f)
		f.Spec.KnownChecksum = nil
		submitFact, err := proto.Marshal(f)
		if err != nil {
			submitFact = nil // Store nothing rather than reveal a ringer's expected checksum.
		}
		j.submitFact = submitFact
	}
	b.s.jobs.put(id, j)
	b.touch(j)
}
