package dashboard

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	pipelines "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// decodedRecord is a record with its decoded content. Fact or Env is nil if its bytes could not be
// decoded.
type decodedRecord struct {
	events.Record
	Fact events.Fact
	Env  *eventv1.Envelope
}

func decodeRecord(r events.Record) decodedRecord {
	d := decodedRecord{Record: r}
	if f, err := events.Decode(r); err == nil {
		d.Fact = f
	}
	if e, err := events.DecodeEnvelope(r); err == nil {
		d.Env = e
	}
	return d
}

// relatedRecord is a cause or effect of another record, with a description of the relation.
type relatedRecord struct {
	decodedRecord
	Relation string
}

const (
	maxEffects      = 96 // outgoing commands considered per decision; a finished job sends one to each of its slots
	maxRelatedSlots = 16 // slots of a job that are searched
	maxRelatedJobs  = 8  // jobs of a pipeline that are searched
)

// findRelated finds the causes and effects of a record among nearby records. It uses two kinds of
// evidence.
//
// When one entity sends a command to another, the command's ID is derived from the ID of the
// command that caused it, which proves the link. When the host intervenes between the two, for
// example to choose a worker or to batch verdicts, the link is inferred from the content of the
// facts.
func findRelated(of decodedRecord, near []decodedRecord) (causes, effects []relatedRecord) {
	var mine [maxEffects]events.CommandID
	command := of.ID.Command()
	for n := range mine {
		mine[n] = command.Effect(n)
	}
	for _, x := range near {
		if x.Stream == of.Stream && x.ID.Command() == command {
			continue // records of the same decision are listed separately
		}
		other := x.ID.Command()
		first := x.Env.GetIndex() == 0
		switch {
		case first && slices.Contains(mine[:], other):
			effects = append(effects, relatedRecord{x, "caused by a command from this decision"})
		case first && isEffect(other, command):
			causes = append(causes, relatedRecord{x, "sent the command"})
		default:
			if how := causalLink(x, of); how != "" {
				causes = append(causes, relatedRecord{x, how})
			}
			if how := causalLink(of, x); how != "" {
				effects = append(effects, relatedRecord{x, how})
			}
		}
	}
	return nearest(causes, of.Pos, true), nearest(effects, of.Pos, false)
}

func isEffect(of, command events.CommandID) bool {
	for n := range maxEffects {
		if of.Effect(n) == command {
			return true
		}
	}
	return false
}

// nearest filters related records by position. If before is true, it keeps, for each kind of
// relation, the latest record that precedes position at. Otherwise it keeps all records that follow
// position at, oldest first.
func nearest(all []relatedRecord, at events.Position, before bool) []relatedRecord {
	slices.SortFunc(all, func(a, b relatedRecord) int { return cmp.Compare(a.Pos, b.Pos) })
	all = slices.DeleteFunc(all, func(r relatedRecord) bool { return before && r.Pos >= at || !before && r.Pos <= at })
	if !before {
		return all
	}
	var kept []relatedRecord
	for _, r := range slices.Backward(all) {
		if !slices.ContainsFunc(kept, func(k relatedRecord) bool { return k.Relation == r.Relation }) {
			kept = append(kept, r)
		}
	}
	return kept
}

// causalLink describes how cause led to effect where command IDs do not show the link. It returns
// "" if the two are unrelated.
func causalLink(cause, effect decodedRecord) string {
	if cause.Fact == nil || effect.Fact == nil || cause.Pos >= effect.Pos {
		return ""
	}
	switch {
	case cause.Stream == effect.Stream:
		return causalLinkInSlot(cause.Fact, effect.Fact)
	case opensSlot(cause, effect):
		return "opened the slot, for which the dispatcher then chose a worker"
	case submitsChunk(cause, effect):
		return "submitted the chunk"
	case settlesChunk(cause, effect):
		return "settled the chunk"
	}
	return ""
}

// causalLinkInSlot is causalLink for two facts in the stream of one slot. It matches them by
// attempt number.
func causalLinkInSlot(cause, effect events.Fact) string {
	type attempted interface{ GetAttempt() uint32 }
	c, ok := cause.(attempted)
	e, ok2 := effect.(attempted)
	if !ok || !ok2 {
		return ""
	}
	if _, stripped := cause.(*eventv1.AssignmentStripped); stripped {
		if d, ok := effect.(*eventv1.AssignmentDispatched); ok && d.Attempt == c.GetAttempt()+1 {
			return "freed the slot, for which the dispatcher then chose another worker"
		}
		return ""
	}
	if c.GetAttempt() != e.GetAttempt() {
		return ""
	}
	switch cause.(type) {
	case *eventv1.AssignmentDispatched:
		return "assigned the slot to the worker"
	case *eventv1.TaskAcked:
		return "acknowledged the task"
	case *eventv1.ResultReturned:
		return "returned the result"
	}
	return ""
}

// opensSlot reports whether cause is a job's fact that opened the slot whose first attempt is
// effect.
func opensSlot(cause, effect decodedRecord) bool {
	d, ok := effect.Fact.(*eventv1.AssignmentDispatched)
	if !ok || d.Attempt > 1 {
		return false
	}
	job, slot, ok := slotOfStream(effect.Stream)
	if !ok || cause.Stream != actors.JobAddress(job).Stream() {
		return false
	}
	first, n := openedSlots(cause.Fact)
	return slot >= first && slot-first < n
}

// openedSlots returns the range of slots that f opens.
func openedSlots(f events.Fact) (first, n uint32) {
	switch f := f.(type) {
	case *eventv1.JobSubmitted:
		return f.FirstSlot, f.Slots
	case *eventv1.WaveOpened:
		return f.FirstSlot, f.Slots
	case *eventv1.SpareOpened:
		return f.Slot, 1
	case *eventv1.JobRequeued:
		return f.FirstSlot, f.Slots
	}
	return 0, 0
}

// submitsChunk reports whether cause is the pipeline's fact that started or resumed the stage of the
// job submitted in effect.
func submitsChunk(cause, effect decodedRecord) bool {
	s, ok := effect.Fact.(*eventv1.JobSubmitted)
	if !ok || s.GetSpec().GetPipeline() == "" || cause.Stream != actors.PipelineAddress(s.Spec.Pipeline).Stream() {
		return false
	}
	if s.Spec.Recomputation > 0 {
		f, ok := cause.Fact.(*eventv1.RecomputationStarted)
		return ok && f.Stage == s.Spec.Stage && slices.Contains(f.Chunks, s.Spec.Chunk)
	}
	switch f := cause.Fact.(type) {
	case *eventv1.PipelineResumed:
		return s.Spec.Resumption > 0
	case *eventv1.PipelineSubmitted:
		return s.Spec.Stage == 0 && s.Spec.Resumption == 0
	case *eventv1.StageStarted:
		return s.Spec.Stage == f.Stage && (f.Stage > 0 || s.Spec.Resumption == 0)
	}
	return false
}

// chunkOutcomes is a fact with the outcomes of jobs: JobsSettled or RecomputationEnded.
type chunkOutcomes interface {
	GetStage() uint32
	GetJobs() []*eventv1.SettledJob
}

// settlesChunk reports whether effect is a pipeline's record of the job outcome in cause.
func settlesChunk(cause, effect decodedRecord) bool {
	settled, ok := effect.Fact.(chunkOutcomes)
	if !ok {
		return false
	}
	pipeline, ok := idOfStream(effect.Stream, actors.PipelineType)
	if !ok {
		return false
	}
	job, _ := idOfStream(cause.Stream, actors.JobType)
	return slices.ContainsFunc(settled.GetJobs(), func(j *eventv1.SettledJob) bool {
		if f, ok := cause.Fact.(*eventv1.VerdictReused); ok {
			return j.GetReused() == job && f.Pipeline == pipeline && f.Stage == settled.GetStage() && f.Chunk == j.GetChunk()
		}
		if j.GetReused() != "" {
			return j.Corrected && j.Reused == job && events.Corrects(cause.Fact)
		}
		return endsJob(cause.Fact) && slices.Contains(settledJobs(pipeline, settled.GetStage(), j), job)
	})
}

func endsJob(f events.Fact) bool {
	switch f.(type) {
	case *eventv1.TaskVerified, *eventv1.JobDeadLettered:
		return true
	}
	return false
}

// settledJobs returns the IDs that the job from which an outcome comes may have.
func settledJobs(pipeline string, stage uint32, j *eventv1.SettledJob) []string {
	if id := cmp.Or(j.GetReused(), j.GetJob()); id != "" {
		return []string{id}
	}
	return chunkJobs(pipeline, stage, j.GetChunk())
}

// chunkJobs returns the IDs that the job for a pipeline's chunk may have before any resumption. The
// pipeline's spec says which one it has, but is not part of the facts that name the chunk.
func chunkJobs(id string, stage, chunk uint32) []string {
	return []string{pipelines.ChunkJobID(id, true, stage, chunk), pipelines.ChunkJobID(id, false, stage, chunk)}
}

func idOfStream(stream, entityType string) (string, bool) {
	if len(stream) <= len(entityType)+1 || stream[:len(entityType)] != entityType || stream[len(entityType)] != '-' {
		return "", false
	}
	return stream[len(entityType)+1:], true
}

func slotOfStream(stream string) (job string, slot uint32, ok bool) {
	id, ok := idOfStream(stream, actors.AssignmentType)
	if !ok {
		return "", 0, false
	}
	job, slot, err := actors.ParseSlotID(id)
	return job, slot, err == nil
}

// relatedStreams returns the other streams that may contain causes or effects of a record. If the
// record belongs to a job in a pipeline, pipeline is the ID of that pipeline.
func relatedStreams(of decodedRecord, pipeline string) []string {
	var streams []string
	if job, ok := idOfStream(of.Stream, actors.JobType); ok {
		for _, slot := range slotsOf(of.Fact) {
			streams = append(streams, actors.SlotAddress(job, slot).Stream())
		}
		if f, ok := of.Fact.(*eventv1.VerdictReused); ok {
			pipeline = f.Pipeline
		}
		if pipeline != "" {
			streams = append(streams, actors.PipelineAddress(pipeline).Stream())
		}
	}
	if job, _, ok := slotOfStream(of.Stream); ok {
		streams = append(streams, actors.JobAddress(job).Stream())
	}
	if id, ok := idOfStream(of.Stream, actors.PipelineType); ok {
		for _, job := range jobsOf(id, of.Fact) {
			streams = append(streams, actors.JobAddress(job).Stream())
		}
	}
	return streams
}

// slotsOf returns up to maxRelatedSlots of the slots that a job's fact refers to.
func slotsOf(f events.Fact) []uint32 {
	var slots []uint32
	switch f := f.(type) {
	case *eventv1.ReplicaReturned:
		slots = []uint32{f.Slot}
	case *eventv1.ReplicaFailed:
		slots = []uint32{f.Slot}
	case *eventv1.TaskVerified:
		slots = append(slices.Clone(f.Agreeing), f.Contradicted...)
	case *eventv1.JobDeadLettered:
		slots = append(slices.Clone(f.Agreeing), f.Contradicted...)
	default:
		first, n := openedSlots(f)
		for i := range min(n, maxRelatedSlots) {
			slots = append(slots, first+i)
		}
	}
	return slots[:min(len(slots), maxRelatedSlots)]
}

// jobsOf returns up to maxRelatedJobs of the jobs that a pipeline's fact refers to.
func jobsOf(pipeline string, f events.Fact) []string {
	var jobs []string
	add := func(stage, chunk uint32) { jobs = append(jobs, chunkJobs(pipeline, stage, chunk)...) }
	switch f := f.(type) {
	case *eventv1.PipelineSubmitted:
		for i := range min(f.GetSpec().GetChunks(), maxRelatedJobs) {
			add(0, i)
		}
	case *eventv1.StageStarted:
		for i := range min(f.Chunks, maxRelatedJobs) {
			add(f.Stage, i)
		}
	case chunkOutcomes:
		for _, j := range f.GetJobs()[:min(len(f.GetJobs()), maxRelatedJobs)] {
			jobs = append(jobs, settledJobs(pipeline, f.GetStage(), j)...)
		}
	}
	return jobs
}

// resumedJobs returns up to maxRelatedJobs of the jobs that a pipeline has submitted since its last
// resumption and still waits for.
func resumedJobs(s *pipelines.State) (jobs []string) {
	if s.Resumptions == 0 {
		return nil
	}
	for _, open := range s.Open() {
		for chunk := open.From; chunk < open.To && len(jobs) < maxRelatedJobs; chunk++ {
			if _, claimed := s.Reopened[chunk]; !claimed {
				jobs = append(jobs, pipelines.ResumedJobID(s.ID, s.Spec.GetPrefixedJobs(), s.Resumptions, s.Stage, chunk))
			}
		}
	}
	return jobs
}

// commandOrigin describes the source of a command. No record states the source, so it is inferred
// from the kind of command.
func commandOrigin(c *eventv1.Command) string {
	switch k := c.GetKind().(type) {
	case *eventv1.Command_SubmitJob:
		if k.SubmitJob.GetSpec().GetPipeline() != "" {
			return "a pipeline submitted the job for one of its chunks"
		}
		return "a client submitted the job"
	case *eventv1.Command_RecordReplica, *eventv1.Command_RecordFailure:
		return "a slot reported its outcome to the job"
	case *eventv1.Command_RecordReferee:
		return "the referee returned its result"
	case *eventv1.Command_CancelJob:
		return attributed(k.CancelJob.GetBy(), "cancelled the job")
	case *eventv1.Command_RequeueJob:
		return attributed(k.RequeueJob.GetBy(), "requeued the job")
	case *eventv1.Command_DiscardJob:
		return attributed(k.DiscardJob.GetBy(), "discarded the job")
	case *eventv1.Command_DispatchSlot:
		return "the dispatcher chose a worker"
	case *eventv1.Command_AckTask:
		return "the worker acknowledged the task"
	case *eventv1.Command_ReturnResult:
		return "the worker returned a result"
	case *eventv1.Command_ExpireAck, *eventv1.Command_ExpireExecution:
		return "a deadline passed"
	case *eventv1.Command_StripSlot:
		return "the worker gateway revoked the task"
	case *eventv1.Command_OpenSpare, *eventv1.Command_TakeBackSlot:
		return "the dispatcher found a task to be late"
	case *eventv1.Command_CancelSlot:
		return "the job no longer needs the slot"
	case *eventv1.Command_AbandonSlot:
		return "the dispatcher found no eligible worker"
	case *eventv1.Command_ConnectWorker, *eventv1.Command_ReportProfile, *eventv1.Command_DisconnectWorker:
		return "the worker gateway reported the change"
	case *eventv1.Command_RecordChallenge, *eventv1.Command_AdmitWorker:
		return "the worker was benchmarked"
	case *eventv1.Command_RecordWork:
		return "the outcomes of the worker's results were recorded"
	case *eventv1.Command_CheckStanding:
		return "the quarantine expired"
	case *eventv1.Command_DrainWorker:
		return attributed(k.DrainWorker.GetBy(), "drained the worker")
	case *eventv1.Command_BanWorker:
		return attributed(k.BanWorker.GetBy(), "banned the worker")
	case *eventv1.Command_ModerateName:
		return attributed(k.ModerateName.GetBy(), "decided whether the worker's name is public")
	case *eventv1.Command_ReinstateWorker:
		return attributed(k.ReinstateWorker.GetBy(), "reinstated the worker")
	case *eventv1.Command_SubmitPipeline:
		return "a client submitted the pipeline"
	case *eventv1.Command_SettleJobs:
		return "jobs of the pipeline finished"
	case *eventv1.Command_DrawSample:
		return "the stage needed a new random sample"
	case *eventv1.Command_RecordChecks:
		return "the referee computed chunks of the pipeline"
	case *eventv1.Command_DistrustWorkers, *eventv1.Command_RecomputeChunks:
		return "workers of the pipeline were caught or banned"
	case *eventv1.Command_DeferCheck:
		return "the referee's first check had hours left"
	case *eventv1.Command_CloseSample:
		return "the sample was large enough, or its time was over"
	case *eventv1.Command_StartStage:
		return "the outputs of the previous stage were gathered"
	case *eventv1.Command_FailPipeline:
		return "the pipeline could not continue"
	case *eventv1.Command_CancelPipeline:
		return attributed(k.CancelPipeline.GetBy(), "cancelled the pipeline")
	case *eventv1.Command_ResumePipeline:
		return attributed(k.ResumePipeline.GetBy(), "resumed the pipeline")
	case *eventv1.Command_ConfirmCorrection:
		return "the pipelines handled the correction"
	case *eventv1.Command_ReuseVerdict:
		return "a pipeline asked for the verdict, because one of its chunks is the same computation"
	case *eventv1.Command_AdmitModule, *eventv1.Command_RefuseModule:
		return "the module was validated"
	case *eventv1.Command_ClaimContent:
		return "a client uploaded the content"
	case *eventv1.Command_ChangePolicy:
		return attributed(k.ChangePolicy.GetBy(), "changed the policy")
	case *eventv1.Command_RequestDeletion:
		return attributed(k.RequestDeletion.GetRequest().GetBy(), "requested the deletion")
	case *eventv1.Command_DeleteContent:
		return attributed(k.DeleteContent.GetDeleted().GetBy(), "had the content deleted")
	case *eventv1.Command_ChangeTenant:
		return attributed(k.ChangeTenant.GetBy(), "changed the settings of the tenant")
	case *eventv1.Command_CreatePool:
		return attributed(k.CreatePool.GetBy(), "created the pool")
	case *eventv1.Command_ChangePool:
		return attributed(k.ChangePool.GetBy(), "changed the settings of the pool")
	case *eventv1.Command_IssueInvitation:
		return attributed(k.IssueInvitation.GetBy(), "issued the invitation")
	case *eventv1.Command_RevokeInvitation:
		return attributed(k.RevokeInvitation.GetBy(), "revoked the invitation")
	case *eventv1.Command_EnrolWorker:
		return "the worker presented an invitation"
	case *eventv1.Command_RemoveWorker:
		return attributed(k.RemoveWorker.GetBy(), "removed the worker from the pool")
	case *eventv1.Command_RequireInvitation:
		return attributed(k.RequireInvitation.GetBy(), "decided whether workers need an invitation")
	case *eventv1.Command_TakeShard:
		return "a process took ownership of the shard"
	case nil:
		return ""
	}
	return "the orchestrator issued the command"
}

func attributed(user, did string) string {
	if user == "" {
		user = "an unnamed user"
	}
	return fmt.Sprintf("%s %s", user, did)
}
