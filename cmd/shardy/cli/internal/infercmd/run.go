package infercmd

import (
	"context"
	"errors"
	"io"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
)

// inferResult is the --json output of "infer" with --input.
type inferResult struct {
	workcmd.RunResult
	Samples int `json:"samples"`
}

// infer computes the samples of --input. It reports an unsupported network before it reads the input,
// and unsuitable flags before it checks the samples. The size limits apply to the final plan, because
// images and some flags make a sample or its result smaller.
func infer(ctx context.Context, a *core.App, n *Network, f *inferFlags) (err error) {
	if a.JSON && (f.Output == "-" || f.Output == "") {
		return core.Usagef("--json requires an output file: use --output FILE")
	}
	if n.planErr != nil && !n.lacksShape() {
		return n.planError()
	}
	warn(a, n.stateWarnings()...)
	if f.tokens.tokenizer != "" {
		return inferTexts(ctx, a, n, f)
	}
	prepared := a.Waiting("the samples to be read and the network to be planned")
	defer prepared()
	in, err := openInput(a, n, f)
	if err != nil {
		return n.suggestTokenizer(err)
	}
	if in != nil {
		defer func() { err = errors.Join(err, in.Close()) }()
	}
	s, writer, err := n.prepareSamples(a, in, f)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, writer.Close()) }()
	prepared()
	return n.run(ctx, a, s, writer, f)
}

// prepareSamples reads the samples of in, or those of a directory if in is nil, and plans the network for them.
func (n *Network) prepareSamples(
	a *core.App, in *dataset.Input, f *inferFlags,
) (*dataset.Samples, *dataset.ResultWriter, error) {
	if in == nil || in.IsImage() {
		if err := n.configureImages(a, f); err != nil {
			return nil, nil, err
		}
		if port, ok := n.openImagePort(f); ok {
			return n.prepareImageSizes(a, in, port, f)
		}
	}
	if err := n.chooseBatching(in, f); err != nil {
		return nil, nil, err
	}
	writer, err := n.newWriter(a, f)
	if err != nil {
		return nil, nil, err
	}
	s, err := readSamples(a, n, in, f)
	if err != nil {
		return nil, nil, n.suggestTokenizer(err)
	}
	return s, writer, n.planForSamples(s, f)
}

// newWriter returns the writer for the planned outputs, and reduces them to what it needs.
func (n *Network) newWriter(a *core.App, f *inferFlags) (*dataset.ResultWriter, error) {
	detector, err := newDetector(a, n, f)
	if err != nil {
		return nil, err
	}
	if detector != nil {
		f.Family = detector.UsualImages()
	}
	options := f.resultOptions()
	options.Boxes = n.reduceDetector(detector, f.gpu)
	if n.planErr != nil {
		return nil, n.planError()
	}
	options.Operator = computingOperator(n.model.Graph, n.model.Graph.Outputs[0].Name)
	writer, err := dataset.NewResultWriter(n.plan.Outputs, options)
	if err == nil && f.text {
		n.ReduceToTopClass()
	}
	return writer, err
}

// run computes the samples and writes their results.
func (n *Network) run(ctx context.Context, a *core.App, s *dataset.Samples, writer *dataset.ResultWriter, f *inferFlags) error {
	if s.Images != nil {
		report(a, "images: "+s.Images.String())
		warn(a, s.Images.Warnings()...)
	}
	if writer.PNG != nil {
		if err := preparePNG(ctx, a, writer.PNG, s, f); err != nil {
			return err
		}
	}
	writer.Begin(s, n.plan.Outputs)
	if f.maxFailures > 0 {
		if err := writer.CheckSkipping(); err != nil {
			return err
		}
	}
	if f.Replay != nil {
		return n.replay(ctx, a, s, writer, f)
	}
	api, err := a.Dial()
	if err != nil {
		return err
	}
	w, done, err := n.compute(ctx, a, api, s, writer, f)
	if err != nil {
		return err
	}
	if done.OutputBytes, err = n.download(ctx, a, api, done.ID, writer, s.Count, f.Output); err != nil {
		return err
	}
	if writer.PNG != nil {
		warn(a, writer.PNG.Warnings()...)
	}
	if f.Recorder != nil {
		if err := w.record(ctx, a, api, done.ID, writer, f); err != nil {
			return err
		}
	}
	count := s.Count - len(writer.Skipped)
	if a.JSON {
		return a.PrintJSON(inferResult{done, count})
	}
	a.Logf("%s computed and verified", phrase.Count(count, "sample"))
	return nil
}

// planForSamples plans the network again if the samples or the flags change it, and checks its limits.
func (n *Network) planForSamples(s *dataset.Samples, f *inferFlags) error {
	if s.Images != nil {
		n.makePlan(s.Images.Pixels())
	} else if f.text {
		n.makePlan(nil)
	}
	n.hasSamples = true
	return n.planError()
}

// compute has the workers compute the samples. It tells the writer which results to expect.
func (n *Network) compute(ctx context.Context, a *core.App, api *core.Client, s *dataset.Samples, writer *dataset.ResultWriter, f *inferFlags) (w *workload, done workcmd.RunResult, err error) {
	c, err := readCapacity(ctx, api, &f.RunFlags)
	if err == nil && !f.gpu {
		err = n.fitToOrchestrator(ctx, api, c)
	}
	if err == nil {
		err = c.check(n)
	}
	if err != nil {
		return w, done, err
	}
	if f.gpu {
		w, b, err := n.gpuWorkload(s, c, writer, f)
		if err == nil {
			done, err = workcmd.Compute(ctx, a, api, b, &f.RunFlags)
		}
		return w, done, err
	}
	if f.chunkSamples == 0 && s.MaxPerChunk == 0 {
		if err := c.fitToFleet(a, n, s, &f.RunFlags); err != nil {
			return w, done, err
		}
	}
	w, err = n.newWorkload(s, c, f.chunkSamples)
	if err != nil {
		return w, done, err
	}
	done, err = w.compute(ctx, a, api, f.RunFlags, w.maxOmitted(f))
	writer.Skipped = w.omitted
	return w, done, err
}

// maxOmitted returns the number of samples that may fail in the network.
func (w *workload) maxOmitted(f *inferFlags) int {
	if w.network.batchSize > 0 {
		return 0 // Omitting a batch would also omit its good samples.
	}
	return int(f.maxFailures) - len(w.given.Skipped)
}

// gpuWorkload returns the batch for --card, and a workload whose chunks include the padding and have no costs.
func (n *Network) gpuWorkload(
	s *dataset.Samples, c capacity, writer *dataset.ResultWriter, f *inferFlags,
) (w *workload, b workcmd.Batch, err error) {
	w = &workload{network: n, samples: n.stageSamples(s), given: s, capacity: c}
	err = n.local.Files.Use(func() (err error) {
		b, writer.PaddedCount, err = n.gpuBatch(w.samples, c, f.chunkSamples, &f.RunFlags)
		return err
	})
	for i := range b.Count() {
		count := writer.PaddedCount / b.Count()
		w.chunks = append(w.chunks, chunk{first: i * count, count: count})
	}
	return w, b, err
}

// download writes the results of a pipeline with count samples to the named file, and returns the size
// of its output in bytes.
func (n *Network) download(ctx context.Context, a *core.App, api *core.Client, id string, writer *dataset.ResultWriter, count int, file string) (size uint64, err error) {
	convert := n.converter(writer, count)
	if writer.PNG != nil && writer.PNG.Save != nil {
		return workcmd.ConvertToFiles(ctx, a, api, id, convert)
	}
	return workcmd.ConvertOutputs(ctx, a, api, id, file, convert)
}

// converter returns the function that writes the results of count samples.
func (n *Network) converter(writer *dataset.ResultWriter, count int) workcmd.Converter {
	return func(out io.Writer, download func(io.Writer) error) error {
		if err := writer.Reset(out); err != nil {
			return err
		}
		if err := download(n.stageResults(writer, count)); err != nil {
			return err
		}
		return writer.Finish()
	}
}

// ComputeNetwork runs n on image samples as a pipeline with the given flags, and calls handle with
// the outputs of each sample, in order.
func ComputeNetwork(ctx context.Context, a *core.App, api *core.Client, n *Network, pixels *plan.Pixels, f workcmd.RunFlags, s *dataset.Samples, handle func(i int, numbers []float32) error) (done workcmd.RunResult, err error) {
	n.makePlan(pixels)
	if err := n.planError(); err != nil {
		return done, err
	}
	c, err := readCapacity(ctx, api, &f)
	if err == nil {
		err = n.fitToOrchestrator(ctx, api, c)
	}
	if err != nil {
		return done, err
	}
	w, err := n.newWorkload(s, c, 0)
	if err != nil {
		return done, err
	}
	if done, err = w.compute(ctx, a, api, f, 0); err != nil {
		return done, err
	}
	out := dataset.NewSplitter(n.plan.Outputs, func(i int, outputs []dataset.Tensor) error {
		var numbers []float32
		for _, t := range outputs {
			numbers = append(numbers, t.Floats()...)
		}
		return handle(i, numbers)
	})
	outputs, err := workcmd.ReadOutputs(ctx, a, api, done.ID)
	if err != nil {
		return done, err
	}
	if _, err := out.Write(outputs); err != nil {
		return done, err
	}
	return done, out.Finish(s.Count)
}
