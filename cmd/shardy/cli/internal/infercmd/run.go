package infercmd

import (
	"context"
	"errors"
	"path/filepath"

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

// Limits on one chunk of samples.
const (
	chunkFuel  = 4_000_000_000 // estimated fuel; a few seconds of work
	chunkBytes = 8 << 20
	// maxOutputGrowth is the number of bytes by which a chunk's output may exceed its input. A stage's
	// memory is sized for that, and a module that an earlier release has admitted allows no more.
	maxOutputGrowth = 4 << 20
)

// batch divides the samples into chunks. It also sets the fuel and memory limits in f, unless their
// flags were given.
func (n *Network) batch(s *dataset.Samples, f *workcmd.RunFlags) (b workcmd.Batch, err error) {
	perChunk, err := n.samplesPerChunk()
	if err != nil {
		return b, err
	}
	if s.MaxPerChunk > 0 {
		perChunk = min(perChunk, s.MaxPerChunk)
	}
	b = workcmd.Batch{Title: f.Name, File: n.file}
	if b.Title == "" {
		b.Title = filepath.Base(n.file)
	}
	size, _ := n.stages[0].sampleBytes()
	if (s.Count-1)/perChunk >= workcmd.MaxChunks {
		return b, core.Usagef("%d samples would need more than 1,000,000 chunks: split the input into several runs", s.Count)
	}
	for at := 0; at < s.Count; at += perChunk {
		b.Sizes, b.Names = append(b.Sizes, size*min(perChunk, s.Count-at)), append(b.Names, sampleRange(s, at, perChunk))
	}
	b.Load = func(i int) ([]byte, error) { return s.Read(i*perChunk, min(perChunk, s.Count-i*perChunk)) }
	if size <= workcmd.MaxCanary {
		if b.Canary, err = s.Read(0, 1); err != nil {
			return b, err
		}
	}
	works, err := n.stageWork(min(perChunk, s.Count), f)
	if err != nil {
		return b, err
	}
	first := works[0]
	b.Module, b.SharedData.InMemory, f.Fuel, f.WorkFlags.Memory, b.LaterStages = first.Module, first.Shared, first.Fuel, first.Memory, works[1:]
	return b, nil
}

// sampleRange names the chunk that has up to n samples from first on.
func sampleRange(s *dataset.Samples, first, n int) string {
	if last := min(first+n, s.Count) - 1; last > first {
		return s.Name(first) + " to " + s.Name(last)
	}
	return s.Name(first)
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
	var b workcmd.Batch
	if f.gpu {
		b, writer.PaddedCount, err = n.gpuBatch(s, &f.RunFlags)
	} else {
		b, err = n.batch(s, &f.RunFlags)
	}
	if err != nil {
		return err
	}
	api, err := a.Dial()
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
	b, err := n.batch(s, &f)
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
