package infercmd

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/dataset"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// inferResult is the --json output of "infer" with --input.
type inferResult struct {
	workcmd.RunResult
	Samples int `json:"samples"`
}

func infer(ctx context.Context, a *core.App, n *Network, f *inferFlags) (err error) {
	if a.JSON && (f.Output == "-" || f.Output == "") {
		return core.Usagef("--json requires an output file: use --output FILE")
	}
	if n.planErr != nil && !n.lacksShape() {
		return n.planError()
	}
	in, err := openInput(a, n, f)
	if err != nil {
		return err
	}
	if in != nil {
		defer func() { err = errors.Join(err, in.Close()) }()
	}
	detector, err := prepareDetector(a, n, f)
	if err != nil {
		return err
	}
	if n.planErr != nil {
		return n.planError()
	}
	writer, err := dataset.NewResultWriter(n.plan.Outputs, dataset.ResultOptions{Format: f.format, FileName: f.Output, Top: f.top, ClassesFile: f.classes, Text: f.text, Boxes: detector})
	if err != nil {
		return err
	}
	if f.text {
		n.ReduceToTopClass()
	}
	s, err := readSamples(a, n, in, f)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(), writer.Close()) }()
	if s.Images != nil || f.text {
		var pixels *plan.Pixels
		if s.Images != nil {
			pixels = s.Images.Pixels()
		}
		if n.makePlan(pixels); n.planErr != nil {
			return n.planError()
		}
	}
	writer.Begin(s, n.plan.Outputs)
	api, err := a.Dial()
	if err != nil {
		return err
	}
	c, err := readCapacity(ctx, api, &f.RunFlags)
	if err != nil {
		return err
	}
	var b workcmd.Batch
	if f.gpu {
		b, writer.PaddedCount, err = n.gpuBatch(s, c, f.chunkSamples, &f.RunFlags)
	} else {
		b, err = n.batch(s, c, f.chunkSamples, &f.RunFlags)
	}
	if err != nil {
		return err
	}
	done, err := workcmd.Compute(ctx, a, api, b, &f.RunFlags)
	if err != nil {
		return err
	}
	out, err := a.OpenOutput(ctx, f.Output)
	if err != nil {
		return err
	}
	writer.Out = out
	if done.OutputBytes, err = workcmd.WriteOutputs(ctx, a, api, done.ID, writer); err == nil {
		err = writer.Finish()
	}
	if err = out.Finish(err); err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(inferResult{done, s.Count})
	}
	a.Logf("%s computed and verified", phrase.Count(s.Count, "sample"))
	return nil
}

// ComputeNetwork runs n on image samples as a pipeline with the given name, and calls handle with
// the outputs of each sample, in order.
func ComputeNetwork(ctx context.Context, a *core.App, api *core.Client, n *Network, pixels *plan.Pixels, name string, s *dataset.Samples, handle func(i int, numbers []float32) error) (done workcmd.RunResult, err error) {
	if n.makePlan(pixels); n.planErr != nil {
		return done, n.planError()
	}
	f := workcmd.RunFlags{Name: name, NoReuse: true}
	f.Tier = 1 // tier 1 is the lowest, so any benchmarked worker qualifies
	c, err := readCapacity(ctx, api, &f)
	if err != nil {
		return done, err
	}
	b, err := n.batch(s, c, 0, &f)
	if err != nil {
		return done, err
	}
	if done, err = workcmd.Compute(ctx, a, api, b, &f); err != nil {
		return done, err
	}
	out := dataset.NewSplitter(n.plan.Outputs, func(i int, outputs []dataset.Tensor) error {
		var numbers []float32
		for _, t := range outputs {
			numbers = append(numbers, t.Floats()...)
		}
		return handle(i, numbers)
	})
	if _, err := workcmd.WriteOutputs(ctx, a, api, done.ID, out); err != nil {
		return done, err
	}
	return done, out.Finish(s.Count)
}
