package infercmd

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/actors/network/shader"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/dataset"
)

const (
	cardMemory  = 128 << 20 // that the numbers of a chunk may take on a card, beside the weights
	fewestApart = 64 << 10  // bytes of weights that are data which all chunks share; fewer go along with each
)

// onCard is a network as a kernel, for chunks of some samples.
type onCard struct {
	*shader.Kernel
	parsed *kernel.Kernel
}

// listed is the network as cards could compute it.
func (n *Network) listed() (*plan.Listing, error) {
	if n.refused != nil {
		return nil, n.refused
	}
	return plan.List(n.model, n.sizes, n.pixels)
}

func cardKernel(l *plan.Listing, samples int) (k onCard, err error) {
	if k.Kernel, err = shader.Write(l, samples); err != nil {
		return k, err
	}
	if k.parsed, err = kernel.Parse(k.Text); err != nil {
		if e, ok := errors.AsType[*kernel.Error](err); ok {
			err = errors.New("it is too large for a kernel: " + e.Text)
		}
	}
	return k, err
}

// forCards tells why cards cannot compute the network. Nil: they can.
func (n *Network) forCards() error {
	l, err := n.listed()
	if err == nil {
		_, err = cardKernel(l, 1)
	}
	return err
}

// cardBatch is batch for a kernel. Its chunks are of one size, so the last one is filled up with zeros: filled is how many samples the
// result has with those.
func (n *Network) cardBatch(s *dataset.Samples, f *workcmd.RunFlags) (b workcmd.Batch, filled int, err error) {
	l, err := n.listed()
	if err != nil {
		return b, 0, n.noCard(err)
	}
	k, err := cardKernel(l, 1)
	if err != nil {
		return b, 0, n.noCard(err)
	}
	in, out := n.stages[0].sampleBytes()
	each := min(s.Count, int(chunkFuel/k.parsed.Cost()), chunkBytes/max(in, 1), chunkBytes/max(out, 1), cardMemory/max(int(k.parsed.Memory())-len(k.Weights), 1))
	if s.MaxPerChunk > 0 {
		each = min(each, s.MaxPerChunk)
	}
	if each = max(each, 1); each > 1 {
		if k, err = cardKernel(l, each); err != nil {
			return b, 0, n.noCard(err)
		}
	}
	chunks := (s.Count + each - 1) / each
	if chunks > workcmd.MaxChunks {
		return b, 0, core.Usagef("%d samples make more than 100,000 chunks: run them in parts", s.Count)
	}
	b = workcmd.Batch{Title: f.Name, File: n.file, Module: k.Text}
	if b.Title == "" {
		b.Title = filepath.Base(n.file)
	}
	head, size := k.Weights, k.parsed.Input()
	if len(head) >= fewestApart {
		b.SharedData.InMemory = slices.Collect(slices.Chunk(head, workcmd.PartBytes))
		head, size = nil, size-len(head)
	}
	for i := range chunks {
		b.Sizes, b.Names = append(b.Sizes, size), append(b.Names, s.Name(i*each))
	}
	b.Load = func(i int) ([]byte, error) {
		data, err := s.Read(i*each, min(each, s.Count-i*each))
		chunk := make([]byte, size)
		copy(chunk[copy(chunk, head):], data)
		return chunk, err
	}
	if k.parsed.Input() <= workcmd.MaxCanary {
		if b.Canary, err = b.Load(0); err != nil {
			return b, 0, err
		}
	}
	if !f.Changed("fuel") {
		f.Fuel = k.parsed.Cost()
	}
	if memory := k.parsed.Memory(); memory > 64<<20 && !f.Changed("min-memory") { // every worker has 64 MiB
		f.WorkFlags.Memory = memory
	}
	return b, chunks * each, nil
}

func (n *Network) noCard(err error) error {
	return core.Exitf(core.ExitRefused, "%s: cards cannot compute it, leave --card out: %w", n.file, err)
}
