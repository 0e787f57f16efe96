package submit

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"

	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Replay derives the work of a recorded command, without an orchestrator and without writing its output.
type Replay struct {
	Recorded *provenance.Run // untrusted
	Root     provenance.Root // A path from the command or its inputs MUST pass it before any access.
	Machine  provenance.Machine
	Runtimes string // the absolute path of the directory with this machine's runtimes
	// Check receives the work, which is valid only during the call.
	Check func(provenance.Work) error
}

// hasFirstRules reports whether the flags come from a provenance file without provenance.Run.SweepRules.
func (f *Request) hasFirstRules() bool { return f.Replay != nil && f.Replay.Recorded.SweepRules == 0 }

// Run is the counterpart of [Prepare] and [Run.Execute]. f.Replay must be r.
func (r *Replay) Run(ctx context.Context, ws *Workspace, file string, module []byte, f *Request) error {
	if err := f.CheckRecordedOutput(); err != nil {
		return err
	}
	defer f.Close()
	b, table, err := readRun(ctx, ws, nil, file, module, f)
	if err != nil {
		return err
	}
	if table != nil {
		if err := f.CheckPaths(table.dir); err != nil {
			return err
		}
	}
	work, err := r.Work(ctx, ws, &b, f)
	if err != nil {
		return err
	}
	work.Convert = b.converter(f, table)
	return r.Check(work)
}

// Work prepares the stages of a batch on this machine. The caller sets the converter.
func (r *Replay) Work(ctx context.Context, ws *Workspace, b *Batch, f *Request) (w provenance.Work, err error) {
	for i, stage := range b.stages(f) {
		p := &stage.Program
		resumable := i < len(r.Recorded.Stages) && r.Recorded.Stages[i].Resumable
		switch {
		case stage.script == nil:
			err = stage.replayModule(resumable)
		case i < len(r.Recorded.Stages):
			stage.script.variant.Resumable = resumable
			err = stage.script.replay(ctx, ws, r, r.Recorded.Stages[i].Runtime, p)
		default:
			err = provenance.Differencef("the file does not describe stage %d", i+1)
		}
		if err != nil {
			return w, err
		}
		p.Resumable = resumable
		if stage.req != nil && i < len(r.Recorded.Stages) { // The deployment has decided how far the default was raised.
			p.Fuel = stage.req.raisedFuel(p.Fuel, p.Memory(), r.Recorded.Stages[i].Fuel)
		}
		w.Stages = append(w.Stages, p)
	}
	w.MaxFailures = f.MaxFailures
	if b.tasks != nil {
		w.Tasks = b.tasks.All()
	}
	w.Chunks = func(yield func(client.Chunk) bool) {
		for chunk := range b.submitted(f) {
			if f.Sweep.Table != "" { // The origin has the content of a row.
				chunk.Origin = ""
			}
			if !yield(chunk) {
				return
			}
		}
	}
	return w, nil
}

// A batchStage is any stage of a batch. It has either a module or a script.
type batchStage struct {
	provenance.Program // has the limits and the feed
	module             []byte
	shared             *Chunks
	script             *script

	// These are set if the stage runs a file of the user's.
	file string
	req  *Request
}

func (b *Batch) stages(f *Request) []*batchStage {
	first := &batchStage{module: b.Module, shared: &b.SharedData, script: b.script, file: b.File, req: f}
	first.Fuel = f.Fuel
	first.MaxOutput = f.MaxOutput
	all := []*batchStage{first}
	for _, w := range b.LaterStages {
		s := &batchStage{module: w.Module, shared: &w.Shared}
		s.Fuel = w.Fuel
		s.MaxOutput = f.MaxOutput
		if l := w.local; l != nil {
			s.shared = &l.Request.SharedData
			s.script = l.script
			s.file = l.File
			s.req = l.Request
			s.Fuel = l.Request.Fuel
			s.MaxOutput = l.Request.MaxOutput
			s.Feed = l.Feed
			s.ChunkBytes = l.ChunkBytes
		}
		all = append(all, s)
	}
	return all
}

// replayModule prepares a stage that is not a script.
func (s *batchStage) replayModule(resumable bool) (err error) {
	p := &s.Program
	p.Program = s.describe().Program
	module := s.module
	if resumable {
		module, err = resumableProgram(module)
	}
	if err != nil {
		return provenance.Differencef("the file records a resumable module: %s", err)
	}
	if err := p.Prepare(module); err != nil {
		return err
	}
	return share(p, s.shared)
}

// describe returns the program and the runtime of the stage.
func (s *batchStage) describe() provenance.Stage {
	if s.script != nil {
		return s.script.describe(s.script.runtime.Runtime)
	}
	return provenance.Stage{Program: sha256.Sum256(s.module)}
}

// share makes the concatenation of some lists of parts the shared data of a program.
func share(p *provenance.Program, lists ...*Chunks) error {
	var refs []*eventv1.BlobRef
	var reads []func() ([]byte, error)
	var reading sync.Mutex // Several sandboxes load the data, but a network encodes one part at a time.
	all := &Chunks{Load: func(i int) ([]byte, error) {
		reading.Lock()
		defer reading.Unlock()
		return reads[i]()
	}}
	for _, list := range lists {
		for size, read := range list.all() {
			part, err := read()
			if err != nil {
				return err
			}
			refs = slices.Concat(refs, provenance.Refs(part))
			reads = append(reads, read)
			all.Sizes = append(all.Sizes, size)
		}
	}
	p.Shared = provenance.SumOfParts(refs)
	p.Data = SharedData(all)
	if p.Data != nil {
		p.Data.Name = p.Shared // A sandbox runs several stages.
	}
	return nil
}
