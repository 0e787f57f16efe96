package inference

import (
	"context"
	"errors"
	"io"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// A Result is the --json output of "shardy infer" with --input.
type Result struct {
	submit.RunResult
	Samples int `json:"samples"`
}

// Infer computes the samples of --input. It reports an unsupported network before it reads the input,
// and unsuitable flags before it checks the samples. The size limits apply to the final plan, because
// images and some flags make a sample or its result smaller. A replay has no result.
func Infer(ctx context.Context, ws *submit.Workspace, n *Network, f *Request) (_ Result, err error) {
	n.maxOutput = f.MaxOutput
	if n.planErr != nil && !n.lacksShape() {
		return Result{}, n.planError()
	}
	warn(ws, n.stateWarnings()...)
	if f.Tokens.Tokenizer != "" {
		return inferTexts(ctx, ws, n, f)
	}
	prepared := ws.Waiting("the samples to be read and the network to be planned")
	defer prepared()
	in, err := openInput(ws, n, f)
	if err != nil {
		return Result{}, n.suggestTokenizer(err)
	}
	if in != nil {
		defer func() { err = errors.Join(err, in.Close()) }()
	}
	s, writer, err := n.prepareSamples(ws, in, f)
	if err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, writer.Close()) }()
	prepared()
	return n.run(ctx, ws, s, writer, f)
}

// prepareSamples reads the samples of in, or those of a directory if in is nil, and plans the network for them.
func (n *Network) prepareSamples(
	ws *submit.Workspace, in *dataset.Input, f *Request,
) (*dataset.Samples, *dataset.ResultWriter, error) {
	if in == nil || in.IsImage() {
		if err := n.configureImages(ws, f); err != nil {
			return nil, nil, err
		}
		if port, ok := n.openImagePort(f); ok {
			return n.prepareImageSizes(ws, in, port, f)
		}
	}
	if err := n.chooseBatching(in, f); err != nil {
		return nil, nil, err
	}
	writer, err := n.newWriter(ws, f)
	if err != nil {
		return nil, nil, err
	}
	s, err := readSamples(ws, n, in, f)
	if err != nil {
		return nil, nil, n.suggestTokenizer(err)
	}
	return s, writer, n.planForSamples(s, f)
}

// newWriter returns the writer for the planned outputs, and reduces them to what it needs.
func (n *Network) newWriter(ws *submit.Workspace, f *Request) (*dataset.ResultWriter, error) {
	detector, err := newDetector(ws, n, f)
	if err != nil {
		return nil, err
	}
	if detector != nil {
		f.Family = detector.UsualImages()
	}
	options := f.resultOptions()
	options.Boxes = n.reduceDetector(detector, f.GPU)
	if n.planErr != nil {
		return nil, n.planError()
	}
	options.Operator = computingOperator(n.model.Graph, n.model.Graph.Outputs[0].Name)
	writer, err := dataset.NewResultWriter(n.plan.Outputs, options)
	if err == nil && f.Text {
		n.ReduceToTopClass()
	}
	return writer, err
}

// run computes the samples and writes their results.
func (n *Network) run(
	ctx context.Context, ws *submit.Workspace, s *dataset.Samples, writer *dataset.ResultWriter, f *Request,
) (_ Result, err error) {
	if s.Images != nil {
		report(ws, "images: "+s.Images.String())
		warn(ws, s.Images.Warnings()...)
	}
	if writer.PNG != nil {
		if err := preparePNG(ctx, ws, writer.PNG, s, f); err != nil {
			return Result{}, err
		}
	}
	writer.Begin(s, n.plan.Outputs)
	if f.MaxBadSamples > 0 {
		if err := writer.CheckSkipping(); err != nil {
			return Result{}, err
		}
	}
	if f.Replay != nil {
		return Result{}, n.replay(ctx, ws, s, writer, f)
	}
	api, err := f.Connect()
	if err != nil {
		return Result{}, err
	}
	w, done, err := n.compute(ctx, ws, api, s, writer, f)
	if err != nil {
		return Result{}, err
	}
	if done.OutputBytes, err = n.download(ctx, ws, api, done.ID, writer, s.Count, f.Output); err != nil {
		return Result{}, err
	}
	if writer.PNG != nil {
		warn(ws, writer.PNG.Warnings()...)
	}
	if f.Recorder != nil {
		if err := w.record(ctx, ws, api, done.ID, writer, f); err != nil {
			return Result{}, err
		}
	}
	count := s.Count - len(writer.Skipped)
	return Result{RunResult: done, Samples: count}, nil
}

// planForSamples plans the network again if the samples or the flags change it, and checks its limits.
func (n *Network) planForSamples(s *dataset.Samples, f *Request) error {
	if s.Images != nil {
		n.makePlan(s.Images.Pixels())
	} else if f.Text {
		n.makePlan(nil)
	}
	n.hasSamples = true
	return n.planError()
}

// compute has the workers compute the samples. It tells the writer which results to expect.
func (n *Network) compute(
	ctx context.Context, ws *submit.Workspace, api *submit.Remote, s *dataset.Samples,
	writer *dataset.ResultWriter, f *Request,
) (w *workload, done submit.RunResult, err error) {
	c, err := readCapacity(ctx, api, &f.Request)
	if err == nil && !f.GPU {
		err = n.fitToOrchestrator(ctx, api, c)
	}
	if err == nil {
		err = c.check(n)
	}
	if err != nil {
		return w, done, err
	}
	if f.GPU {
		w, b, err := n.gpuWorkload(s, c, writer, f)
		if err == nil {
			done, err = submit.Compute(ctx, ws, api, b, &f.Request)
		}
		return w, done, err
	}
	if f.ChunkSamples == 0 && s.MaxPerChunk == 0 {
		if err := c.fitToFleet(ws, n, s, &f.Request); err != nil {
			return w, done, err
		}
	}
	w, err = n.newWorkload(s, c, f.ChunkSamples)
	if err != nil {
		return w, done, err
	}
	done, err = w.compute(ctx, ws, api, f.Request, w.maxOmitted(f))
	writer.Skipped = w.omitted
	return w, done, err
}

// maxOmitted returns the number of samples that may fail in the network.
func (w *workload) maxOmitted(f *Request) int {
	if w.network.batchSize > 0 {
		return 0 // Omitting a batch would also omit its good samples.
	}
	return int(f.MaxBadSamples) - len(w.given.Skipped)
}

// gpuWorkload returns the batch for --card, and a workload whose chunks include the padding and have no costs.
func (n *Network) gpuWorkload(
	s *dataset.Samples, c capacity, writer *dataset.ResultWriter, f *Request,
) (w *workload, b submit.Batch, err error) {
	w = &workload{network: n, samples: n.stageSamples(s), given: s, capacity: c}
	err = n.local.Files.Use(func() (err error) {
		b, writer.PaddedCount, err = n.gpuBatch(w.samples, c, f.ChunkSamples, &f.Request)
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
func (n *Network) download(
	ctx context.Context, ws *submit.Workspace, api *submit.Remote, id string, writer *dataset.ResultWriter,
	count int, file string,
) (size uint64, err error) {
	convert := n.converter(writer, count)
	if writer.PNG != nil && writer.PNG.Save != nil {
		return submit.ConvertToFiles(ctx, ws, api, id, convert)
	}
	return submit.ConvertOutputs(ctx, ws, api, id, file, convert)
}

// converter returns the function that writes the results of count samples.
func (n *Network) converter(writer *dataset.ResultWriter, count int) submit.Converter {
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
func ComputeNetwork(
	ctx context.Context, ws *submit.Workspace, api *submit.Remote, n *Network, pixels *plan.Pixels,
	f submit.Request, s *dataset.Samples, handle func(i int, numbers []float32) error,
) (done submit.RunResult, err error) {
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
	if done, err = w.compute(ctx, ws, api, f, 0); err != nil {
		return done, err
	}
	out := dataset.NewSplitter(n.plan.Outputs, func(i int, outputs []dataset.Tensor) error {
		var numbers []float32
		for _, t := range outputs {
			numbers = append(numbers, t.Floats()...)
		}
		return handle(i, numbers)
	})
	outputs, err := submit.ReadOutputs(ctx, ws, api, done.ID)
	if err != nil {
		return done, err
	}
	if _, err := out.Write(outputs); err != nil {
		return done, err
	}
	return done, out.Finish(s.Count)
}
