package cli

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// inferred is what infer prints with --json and --input.
type inferred struct {
	ran
	Samples int `json:"samples"`
}

// Bounds of a chunk of samples.
const (
	chunkFuel  = 4_000_000_000 // as estimated: a few seconds
	chunkBytes = 8 << 20
	spareBytes = 4 << 20 // an output may be as long as its chunk and this, and no longer than maxInput: link/host/host.c
)

// batch makes chunks of samples, and sets the fuel and the memory that they need where the flags say nothing.
func (n *network) batch(s *samples, f *runFlags) (b batch, err error) {
	each, err := n.perChunk()
	if err != nil {
		return b, err
	}
	if s.most > 0 {
		each = min(each, s.most)
	}
	b = batch{title: f.name, file: n.file}
	if b.title == "" {
		b.title = filepath.Base(n.file)
	}
	size, _ := n.stages[0].sampleBytes()
	if (s.count-1)/each >= maxChunks {
		return b, usage("%d samples make more than 100,000 chunks: run them in parts", s.count)
	}
	for at := 0; at < s.count; at += each {
		b.sizes, b.names = append(b.sizes, size*min(each, s.count-at)), append(b.names, s.name(at))
	}
	b.make = func(i int) ([]byte, error) { return s.read(i*each, min(each, s.count-i*each)) }
	if size <= maxCanary {
		if b.canary, err = s.read(0, 1); err != nil {
			return b, err
		}
	}
	works, err := n.works(min(each, s.count), f)
	if err != nil {
		return b, err
	}
	first := works[0]
	b.module, b.data.chunks, f.fuel, f.workFlags.memory, b.later = first.module, first.shared, first.fuel, first.memory, works[1:]
	return b, nil
}

func (a *app) infer(ctx context.Context, n *network, f *inferFlags) (err error) {
	if a.json && (f.output == "-" || f.output == "") {
		return usage("with --json the output needs a file: --output F")
	}
	if n.refused != nil {
		return n.refusal()
	}
	write, err := newResults(n.plan.Outputs, resultOptions{Format: f.format, FileName: f.output, Top: f.top, ClassesFile: f.classes, Text: f.text})
	if err != nil {
		return err
	}
	if f.text {
		n.keepBest()
	}
	s, err := a.readSamples(n, f)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if s.pictures != nil || f.text {
		var pixels *plan.Pixels
		if s.pictures != nil {
			pixels = s.pictures.pixels()
		}
		if n.makePlan(pixels); n.refused != nil {
			return n.refusal()
		}
	}
	write.begin(s, n.plan.Outputs)
	var b batch
	if f.card {
		b, write.filled, err = n.cardBatch(s, &f.runFlags)
	} else {
		b, err = n.batch(s, &f.runFlags)
	}
	if err != nil {
		return err
	}
	api, err := a.dial()
	if err != nil {
		return err
	}
	done, err := a.compute(ctx, api, b, &f.runFlags)
	if err != nil {
		return err
	}
	out, err := a.openOutput(ctx, f.output)
	if err != nil {
		return err
	}
	write.to = out
	if done.OutputBytes, err = a.outputs(ctx, api, done.ID, write); err == nil {
		err = write.end()
	}
	if err = out.finish(err); err != nil {
		return err
	}
	if a.json {
		return a.printJSON(inferred{done, s.count})
	}
	a.say("%s, computed and verified", phrase.Count(s.count, "sample"))
	return nil
}

// computeNetwork has samples computed that are pictures in memory, and hands over what the network gives for each.
func (a *app) computeNetwork(ctx context.Context, api *api, n *network, colors *plan.Pixels, name string, s *samples, do func(i int, numbers []float32) error) (done ran, err error) {
	if n.makePlan(colors); n.refused != nil {
		return done, n.refusal()
	}
	f := runFlags{name: name}
	f.tier = 1 // any admitted worker
	b, err := n.batch(s, &f)
	if err != nil {
		return done, err
	}
	if done, err = a.compute(ctx, api, b, &f); err != nil {
		return done, err
	}
	out := bySample(n.plan.Outputs, func(i int, data []byte) error { return do(i, numbersIn(data)) })
	if _, err := a.outputs(ctx, api, done.ID, out); err != nil {
		return done, err
	}
	return done, out.end(s.count)
}
