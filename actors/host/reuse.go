package host

import (
	"errors"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// parallelVerdictChecks is the number of proposed verdicts that a pipeline checks at once. It hides
// the latency of a remote log and an object store. Each check holds one output in memory.
const parallelVerdictChecks = 16

// reuseVerdicts asks earlier jobs to supply their verdicts for the chunks, and returns the specs of
// the chunks that must be computed.
func (c *chunkRunner) reuseVerdicts(x actors.SubmitChunks, specs []*eventv1.JobSpec) (rest []*eventv1.JobSpec) {
	if !x.Reuse || c.host.cfg.FindVerdicts == nil {
		return specs
	}
	rest = c.reuseAs(x, specs, specs)
	if len(x.Work.GetOrdinaryModule()) == 0 || len(rest) == 0 {
		return rest
	}
	ordinary := make([]*eventv1.JobSpec, len(rest))
	for i, spec := range rest {
		ordinary[i] = proto.CloneOf(spec)
		ordinary[i].Module = x.Work.OrdinaryModule
	}
	return c.reuseAs(x, rest, ordinary)
}

// reuseAs is reuseVerdicts for the verdicts of jobs like those in wanted, which is parallel to specs.
func (c *chunkRunner) reuseAs(x actors.SubmitChunks, specs, wanted []*eventv1.JobSpec) (rest []*eventv1.JobSpec) {
	h := c.host
	keys := make([]job.ReuseKey, len(specs))
	for i, spec := range wanted {
		keys[i] = job.ReuseKeyOf(spec)
	}
	// Only a pipeline's first chunks wait for the index. The verdicts of earlier pipelines are in it afterwards.
	found, err := h.cfg.FindVerdicts(h.ctx, keys, x.Stage == 0 && specs[0].Chunk == 0)
	if err != nil {
		h.cfg.Logger.Debug("cannot look up earlier verdicts", "pipeline", x.Pipeline, "error", err)
		return specs
	}
	asked := c.usableVerdicts(found)
	if x.MayExist {
		asked = c.withoutOwnJob(x, specs, asked)
	}
	refusals, _ := c.commandJobs(len(asked), func(n int) (string, *eventv1.Command) { // The caller notices a shutdown.
		reuse := &eventv1.ReuseVerdict{Spec: wanted[asked[n]], Policy: x.Work.Policy}
		return found[asked[n]], &eventv1.Command{Kind: &eventv1.Command_ReuseVerdict{ReuseVerdict: reuse}}
	})
	for n, refusal := range refusals {
		if refusal == nil {
			specs[asked[n]] = nil
		}
	}
	return slices.DeleteFunc(specs, func(spec *eventv1.JobSpec) bool { return spec == nil })
}

// withoutOwnJob returns those of the indexes into specs whose job was never submitted. A job that exists
// must settle its chunk itself, or nothing would cancel it.
func (c *chunkRunner) withoutOwnJob(x actors.SubmitChunks, specs []*eventv1.JobSpec, indexes []int) (absent []int) {
	refusals, _ := c.commandJobs(len(indexes), func(n int) (string, *eventv1.Command) { // The caller notices a shutdown.
		return ownJobID(x, specs[indexes[n]].Chunk), reopenJobCommand()
	})
	for n, refusal := range refusals {
		if errors.Is(refusal, job.ErrNotFound) {
			absent = append(absent, indexes[n])
		}
	}
	return absent
}

// usableVerdicts returns the indexes of the jobs whose verdicts are usable. It skips empty IDs.
func (c *chunkRunner) usableVerdicts(jobs []string) (indexes []int) {
	usable := map[string]*bool{} // Equal chunks have the same job.
	var checks errgroup.Group
	checks.SetLimit(parallelVerdictChecks)
	for _, id := range jobs {
		if id == "" || usable[id] != nil {
			continue
		}
		result := new(bool)
		usable[id] = result
		checks.Go(func() error {
			err := c.checkVerdict(id)
			*result = err == nil
			return err
		})
	}
	if err := checks.Wait(); err != nil {
		c.host.cfg.Logger.Debug("an earlier verdict is not reused", "reason", err)
	}
	for i, id := range jobs {
		if id != "" && *usable[id] {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

var (
	errDistrusted  = errors.New("it was withdrawn, or depends on a worker that has been banned or caught")
	errMiscompiled = errors.New("an earlier release may have miscompiled its module")
)

// checkVerdict checks the conditions for reuse that a job cannot know from its own facts: that its
// workers and their engines are still trusted, and that its output is still stored and intact.
func (c *chunkRunner) checkVerdict(id string) error {
	h := c.host
	entity := job.EntityType.Open(id)
	var submission events.Record
	_, err := fold(h.ctx, h.cfg.Log, actors.JobAddress(id).Stream(), entity, func(r events.Record) {
		if r.Rev == 0 {
			submission = r
		}
	})
	if err != nil {
		return err
	}
	state := entity.Look().(*job.State)
	distrusted := func(worker []byte) bool {
		return h.cfg.Distrusted != nil && h.cfg.Distrusted(worker, submission.Pos)
	}
	if !state.StandsWithout(distrusted) {
		return errDistrusted
	}
	if c.portability.doubts(submission, state.Spec.Module) {
		return errMiscompiled
	}
	if state.Verdict.Output.GetSize() == 0 {
		return nil
	}
	output := joinedOutputs{runner: c, outputs: []*eventv1.BlobRef{state.Verdict.Output}}
	defer output.close()
	_, err = io.Copy(io.Discard, &output)
	return err
}
