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

// inferred is what infer prints with --json and --input.
type inferred struct {
	workcmd.RunResult
	Samples int `json:"samples"`
}

// Bounds of a chunk of samples.
const (
	chunkFuel  = 4_000_000_000 // as estimated: a few seconds
	chunkBytes = 8 << 20
	spareBytes = 4 << 20 // an output may be as long as its chunk and this, and no longer than maxInput: link/host/host.c
)

// batch makes chunks of samples, and sets the fuel and the memory that they need where the flags say nothing.
func (n *Network) batch(s *dataset.Samples, f *workcmd.RunFlags) (b workcmd.Batch, err error) {
	each, err := n.perChunk()
	if err != nil {
		return b, err
	}
	if s.MaxPerChunk > 0 {
		each = min(each, s.MaxPerChunk)
	}
	b = workcmd.Batch{Title: f.Name, File: n.file}
	if b.Title == "" {
		b.Title = filepath.Base(n.file)
	}
	size, _ := n.stages[0].sampleBytes()
	if (s.Count-1)/each >= workcmd.MaxChunks {
		return b, core.Usagef("%d samples make more than 100,000 chunks: run them in parts", s.Count)
	}
	for at := 0; at < s.Count; at += each {
		b.Sizes, b.Names = append(b.Sizes, size*min(each, s.Count-at)), append(b.Names, s.Name(at))
	}
	b.Load = func(i int) ([]byte, error) { return s.Read(i*each, min(each, s.Count-i*each)) }
	if size <= workcmd.MaxCanary {
		if b.Canary, err = s.Read(0, 1); err != nil {
			return b, err
		}
	}
	works, err := n.works(min(each, s.Count), f)
	if err != nil {
		return b, err
	}
	first := works[0]
	b.Module, b.SharedData.InMemory, f.Fuel, f.WorkFlags.Memory, b.LaterStages = first.Module, first.Shared, first.Fuel, first.Memory, works[1:]
	return b, nil
}

func infer(ctx context.Context, a *core.App, n *Network, f *inferFlags) (err error) {
	if a.JSON && (f.Output == "-" || f.Output == "") {
		return core.Usagef("with --json the output needs a file: --output F")
	}
	if n.refused != nil {
		return n.refusal()
	}
	write, err := dataset.NewResultWriter(n.plan.Outputs, dataset.ResultOptions{Format: f.format, FileName: f.Output, Top: f.top, ClassesFile: f.classes, Text: f.text})
	if err != nil {
		return err
	}
	if f.text {
		n.KeepBest()
	}
	s, err := readSamples(a, n, f)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if s.Images != nil || f.text {
		var pixels *plan.Pixels
		if s.Images != nil {
			pixels = s.Images.Pixels()
		}
		if n.makePlan(pixels); n.refused != nil {
			return n.refusal()
		}
	}
	write.Begin(s, n.plan.Outputs)
	var b workcmd.Batch
	if f.card {
		b, write.PaddedCount, err = n.cardBatch(s, &f.RunFlags)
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
	write.Out = out
	if done.OutputBytes, err = workcmd.WriteOutputs(ctx, a, api, done.ID, write); err == nil {
		err = write.Finish()
	}
	if err = out.Finish(err); err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(inferred{done, s.Count})
	}
	a.Logf("%s, computed and verified", phrase.Count(s.Count, "sample"))
	return nil
}

// computeNetwork has samples computed that are pictures in memory, and hands over what the network gives for each.
func ComputeNetwork(ctx context.Context, a *core.App, api *core.Client, n *Network, colors *plan.Pixels, name string, s *dataset.Samples, do func(i int, numbers []float32) error) (done workcmd.RunResult, err error) {
	if n.makePlan(colors); n.refused != nil {
		return done, n.refusal()
	}
	f := workcmd.RunFlags{Name: name}
	f.Tier = 1 // any admitted worker
	b, err := n.batch(s, &f)
	if err != nil {
		return done, err
	}
	if done, err = workcmd.Compute(ctx, a, api, b, &f); err != nil {
		return done, err
	}
	out := dataset.NewSampleSplitter(n.plan.Outputs, func(i int, data []byte) error { return do(i, dataset.DecodeFloats(data)) })
	if _, err := workcmd.WriteOutputs(ctx, a, api, done.ID, out); err != nil {
		return done, err
	}
	return done, out.Finish(s.Count)
}
