package submit

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxStageName is the maximum size of a stage's name in the API, in bytes.
const maxStageName = 128

// StageWork describes the module and the resources of a pipeline stage after the first.
type StageWork struct {
	Module       []byte
	Shared       Chunks // data that all chunks of the stage share
	Fuel, Memory uint64

	local *Stage // set if the stage runs a file of the user's; it then has the shared data
}

// A Stage is a stage after the first that runs a file of the user's.
type Stage struct {
	File       string
	Feed       eventv1.StageFeed
	ChunkBytes uint64   // see StageSpec.chunk_bytes
	Request    *Request // has the settings of the stage's program and jobs

	script *script // set by read, if the file is one
}

// AddStage appends a stage whose settings are held by own. It replaces those that concern neither the first program nor
// its output with the ones of f, so it must be called before that program's defaults are applied.
func (f *Request) AddStage(file string, feed eventv1.StageFeed, own *Request) *Stage {
	own.Options = f.Options
	own.Hidden = f.Hidden
	own.Credentials = f.Credentials
	own.MaxOutput = 0
	s := &Stage{File: file, Feed: feed, Request: own}
	f.Later = append(f.Later, s)
	return s
}

// lastStage returns the flags of the stage that produces the output.
func (f *Request) lastStage() *Request {
	if n := len(f.Later); n > 0 {
		return f.Later[n-1].Request
	}
	return f
}

// joinsOutputs reports whether a stage concatenates outputs, so that the last outputs do not
// correspond to the chunks of the input.
func (f *Request) joinsOutputs() bool { return f.stageBeforeJoin() >= 0 }

// stageBeforeJoin returns the number of the first stage whose outputs are concatenated by the next one, or -1.
func (f *Request) stageBeforeJoin() int {
	return slices.IndexFunc(f.Later, func(s *Stage) bool { return s.Feed != eventv1.StageFeed_STAGE_FEED_EACH })
}

// read reads the stage's module and applies its settings and defaults.
func (s *Stage) read(ctx context.Context, ws *Workspace) (w StageWork, err error) {
	if s.File == "-" || s.File == "" {
		return w, Usagef("a later stage cannot read its module from %q: specify a file", s.File)
	}
	w.Module, err = ReadModule(ctx, ws, s.File)
	if err != nil {
		return w, err
	}
	if pythonjob.IsScript(s.File, w.Module) {
		s.script, err = readScript(ws, s.File, w.Module, s.Request)
		return StageWork{local: s}, err
	}
	var chunk int
	w.Module, chunk, err = s.Request.configure(ws, s.File, w.Module)
	if err != nil {
		return w, err
	}
	if s.Feed == eventv1.StageFeed_STAGE_FEED_GATHER {
		s.ChunkBytes = cmp.Or(s.ChunkBytes, uint64(chunk))
	}
	w.Fuel = s.Request.Fuel
	w.Memory = s.Request.Memory
	w.local = s
	return w, nil
}

// prepareLaterStages admits the modules and uploads the shared data of all stages after the first,
// and returns their specs. Their trial runs have an empty input, on which a module may fail.
func prepareLaterStages(
	ctx context.Context, ws *Workspace, api *Remote, b Batch, f *Request, limits contentLimits,
) (all []*eventv1.StageSpec, err error) {
	for i, w := range b.LaterStages {
		stage := &eventv1.StageSpec{Name: fmt.Sprint("part ", i+2)}
		options := f.Options
		shared := &w.Shared
		if s := w.local; s != nil {
			name := safetext.OneLine(filepath.Base(s.File))
			stage.Name = strings.ToValidUTF8(name[:min(len(name), maxStageName)], "")
			stage.Feed = s.Feed
			stage.ChunkBytes = s.ChunkBytes
			options = s.Request.Options
			shared = &s.Request.SharedData
		}
		var memory uint64
		if w.local != nil && w.local.script != nil {
			stage.Template, memory, err = w.local.script.template(ctx, ws, api)
		} else {
			options.Fuel = w.Fuel
			options.Memory = w.Memory
			var admitted *eventv1.ModuleAdmitted
			stage.Template, admitted, err = admitWork(ctx, ws, api, stage.Name, &operatorv1.AdmitModuleRequest{Module: w.Module},
				shared, &options)
			memory = admitted.GetMemoryBytes()
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", stage.Name, err)
		}
		limits.setDefaultOutput(stage.Template, memory)
		if w.local != nil {
			limits.raiseDefaultFuel(stage.Template, memory, w.local.Request)
		}
		all = append(all, stage)
	}
	return all, nil
}

// admitWork uploads a module's shared data, admits the module with a trial on that data, and returns the
// template for its jobs. file names the module in errors.
func admitWork(ctx context.Context, ws *Workspace, api *Remote, file string, req *operatorv1.AdmitModuleRequest,
	shared *Chunks, options *Options,
) (work *eventv1.JobSpec, admitted *eventv1.ModuleAdmitted, err error) {
	if work, err = options.jobSpec(nil); err != nil {
		return nil, nil, err
	}
	work.Shared, err = uploadShared(ctx, api, shared)
	if err != nil {
		return nil, nil, fmt.Errorf("shared data: %w", err)
	}
	req.Shared = work.Shared
	work, err = options.withSegments(ctx, ws, api, file, func(resumable bool) (_ *eventv1.JobSpec, err error) {
		if resumable {
			admitted, err = admitResumable(ctx, api, req)
		} else {
			admitted, err = api.Admit(ctx, req)
		}
		return work, err
	})
	if err != nil {
		return nil, nil, err
	}
	work.Module = admitted.Name
	return work, admitted, CheckRewriter(file, req.Module, admitted.Rewriter)
}
