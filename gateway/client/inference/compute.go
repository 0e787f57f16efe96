package inference

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// compute runs the workload on the workers. It omits up to MaxBadSamples samples that cannot be
// computed, and lists them in w.omitted.
//
// A bad sample fails its whole chunk. If there is one, compute submits a second pipeline without the
// bad samples, which reuses the verified chunks of the first.
func (w *workload) compute(
	ctx context.Context, ws *submit.Workspace, api *submit.Remote, f submit.Request, maxFailures int,
) (done submit.RunResult, err error) {
	b, err := w.batch(&f)
	if err != nil {
		return done, err
	}
	var cause string // of the first failed chunk
	b.MaxFailures = uint32(min(maxFailures, len(w.chunks)))
	b.Explain = func(c *operatorv1.FailedChunk) string {
		text := w.explain(c)
		cause = cmp.Or(cause, text)
		return text
	}
	done, err = submit.Compute(ctx, ws, api, b, &f)
	if err != nil && ws.Quiet && cause != "" { // With --json, only the error is printed.
		err = fmt.Errorf("%s: %w", cause, err)
	}
	if err != nil || done.Failed == 0 {
		return done, err
	}
	if err := w.omitBadSamples(ctx, ws, api, done.ID, maxFailures); err != nil {
		return done, err
	}
	f.Repeat()
	return w.compute(ctx, ws, api, f, 0)
}

// explain names the sample and the node at which a chunk has failed. It returns "" unless the
// workers' diagnosis has both.
func (w *workload) explain(failed *operatorv1.FailedChunk) string {
	f, ok := interpreter.ParseFailure(failed.Stderr)
	c, known := w.inputChunk(failed)
	if !ok || !known || int(failed.Stage) >= len(w.network.stages) {
		return ""
	}
	samples := w.members(c)
	if f.Sample >= len(samples) {
		return ""
	}
	return w.describeFailure(samples[f.Sample], int(failed.Stage), f)
}

// inputChunk returns the chunk from which a failed one derives. Its index in a later stage does not
// tell, because the chunks that have failed earlier are missing there.
func (w *workload) inputChunk(failed *operatorv1.FailedChunk) (c chunk, ok bool) {
	if failed.InputChunk == nil || int(*failed.InputChunk) >= len(w.chunks) {
		return c, false
	}
	return w.chunks[*failed.InputChunk], true
}

func (w *workload) describeFailure(sample, stage int, f interpreter.Failure) string {
	where := "an unknown node"
	if nodes := w.network.stages[stage].plan.Nodes; f.Node < len(nodes) {
		where = nodes[f.Node]
	}
	subject := w.samples.Describe(sample)
	if w.network.batchSize > 0 {
		subject = "the batch with the samples " + w.network.nameBatches(w.given, sample, 1)
	}
	return fmt.Sprintf("%s fails in %s: %s", subject, where, f.Message)
}

// omitBadSamples removes the bad samples of a pipeline's failed chunks from the workload. It finds
// them by computing those chunks locally, because a worker's diagnosis is not verified and names
// only the first.
func (w *workload) omitBadSamples(
	ctx context.Context, ws *submit.Workspace, api *submit.Remote, id string, maxFailures int,
) error {
	var failed []*operatorv1.FailedChunk
	for c, err := range api.FailedChunks(ctx, id) {
		if err != nil {
			return err
		}
		failed = append(failed, c)
	}
	defer w.network.local.Close()
	var bad []int
	for _, c := range failed {
		input, ok := w.inputChunk(c)
		if !ok {
			return fmt.Errorf("pipeline %s reports chunk %d of stage %d as failed, which derives from none of its input", id, c.Chunk, c.Stage+1)
		}
		before := len(bad)
		err := w.findBadSamples(ctx, input.first, input.count, func(sample int, reason string) error {
			if bad = append(bad, sample); len(bad) > maxFailures {
				return submit.Failedf("more samples fail than --max-failures allows: %s", reason)
			}
			report(ws, "skipped: "+reason)
			return nil
		})
		if err != nil {
			return err
		}
		if len(bad) == before {
			return submit.Failedf("chunk %d (%s) failed although it has no bad sample: %s", c.GetInputChunk(), c.Origin, c.Cause)
		}
	}
	if len(bad) == w.samples.Count {
		return submit.Failedf("no sample can be computed")
	}
	ws.Logf("computing the failed chunks again without %s", phrase.Count(len(bad), "sample"))
	w.omit(bad)
	return nil
}

// findBadSamples computes count samples from first on, and calls found for each that fails, in order.
// After a failure it takes few samples at a time, so that many failures do not each cost a read of all the rest.
func (w *workload) findBadSamples(
	ctx context.Context, first, count int, found func(sample int, reason string) error,
) error {
	for end, step := first+count, count; first < end; {
		step = min(step, end-first)
		stage, failure, err := w.firstFailure(ctx, first, step)
		if err != nil {
			return err
		}
		if failure == nil {
			first, step = first+step, 2*step
			continue
		}
		// The samples before it have passed only this stage and the earlier ones.
		if stage < len(w.network.stages)-1 {
			if err := w.findBadSamples(ctx, first, failure.Sample, found); err != nil {
				return err
			}
		}
		if err := found(first+failure.Sample, w.describeFailure(first+failure.Sample, stage, *failure)); err != nil {
			return err
		}
		first, step = first+failure.Sample+1, 2*(failure.Sample+1)
	}
	return nil
}

// firstFailure computes samples locally, stage by stage. The failure is nil if they all succeed.
func (w *workload) firstFailure(ctx context.Context, first, count int) (stage int, _ *interpreter.Failure, err error) {
	data, err := w.samples.Read(first, count)
	for stage = 0; err == nil && stage < len(w.network.stages); stage++ {
		data, err = w.network.local.Run(ctx, w.network.stages[stage].plan, data)
		if bad, ok := errors.AsType[*SampleError](err); ok {
			return stage, &bad.Failure, nil
		}
	}
	return 0, nil, err
}

// omit removes samples from the workload. The chunks keep their bounds, so that those without such
// a sample stay the same.
func (w *workload) omit(samples []int) {
	w.omitted = slices.Sorted(slices.Values(samples))
	w.chunks = slices.DeleteFunc(w.chunks, func(c chunk) bool { return len(w.omittedFrom(c)) == c.count })
}

func (w *workload) omittedFrom(c chunk) []int {
	from, _ := slices.BinarySearch(w.omitted, c.first)
	to, _ := slices.BinarySearch(w.omitted, c.first+c.count)
	return w.omitted[from:to]
}

// members returns the samples of c that are not omitted.
func (w *workload) members(c chunk) (samples []int) {
	for i := c.first; i < c.first+c.count; i++ {
		if _, omitted := slices.BinarySearch(w.omitted, i); !omitted {
			samples = append(samples, i)
		}
	}
	return samples
}

// size returns the length of the result of read.
func (w *workload) size(c chunk) int {
	size := c.costs[0].in
	for _, i := range w.omittedFrom(c) {
		size -= w.costOf(i)[0].in
	}
	return int(size)
}

// read returns the input of a chunk's job.
func (w *workload) read(c chunk) (data []byte, err error) {
	at := c.first
	for _, end := range append(slices.Clone(w.omittedFrom(c)), c.first+c.count) {
		if end > at {
			part, err := w.samples.Read(at, end-at)
			if err != nil {
				return nil, err
			}
			data = append(data, part...)
		}
		at = end + 1
	}
	return data, nil
}
