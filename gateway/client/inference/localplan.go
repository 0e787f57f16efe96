package inference

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"iter"
	"math/bits"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

const (
	minMemory  = 64 << 20 // bytes; most plans need less, and so share one compiled program
	maxPayload = 256 << 20
	maxInline  = 32 << 20 // bytes; a larger plan is shared data, which needs fewer copies but a program of its own
	maxFuel    = 1 << 40  // a few minutes
)

// A Runner runs plans. The zero value is ready for use, and starts a sandbox when it first needs
// one. The program's main function must call [sandbox.Child]. A Runner is not safe for concurrent
// use.
type Runner struct {
	// Files, if not nil, has the files from which plans read their weights.
	Files *MappedFiles
	// CacheDir, if not empty, keeps compiled code; see [sandbox.Config].
	CacheDir string
	// Fuel, if not 0, replaces the default limit of a run, which allows a few minutes.
	Fuel uint64

	box       *sandbox.Sandbox
	programs  map[programKey][32]byte // names of the loaded programs
	input     []byte                  // reused for the input of each run
	evaluated map[[32]byte][]byte     // outputs of Evaluate, by the hash of the plan
}

// A programKey has the kind of a program, and the sizes in bytes for which it is made.
type programKey struct {
	kind   interpreter.Kind
	memory int64 // for the plan and its working memory
	data   int64 // for the input and output
	shared int64 // of the plan if it is shared data, or 0 if it precedes the samples
}

// A SampleError reports a sample that a plan cannot compute.
type SampleError struct {
	interpreter.Failure
}

func (e *SampleError) Error() string { return e.Message }

// Evaluate runs a plan without inputs, for [plan.Options]. It remembers the output, because a
// network is often planned several times.
func (r *Runner) Evaluate(p *plan.Plan) ([]byte, error) {
	key := sha256.Sum256(p.Bytes)
	if out, ok := r.evaluated[key]; ok {
		return out, nil
	}
	out, err := r.Run(context.Background(), p, nil)
	if err != nil {
		return nil, err
	}
	if r.evaluated == nil {
		r.evaluated = map[[32]byte][]byte{}
	}
	r.evaluated[key] = out
	return out, nil
}

// Run runs a plan on the encoded samples and returns their results. If the fault is in a sample,
// the error is a [*SampleError].
func (r *Runner) Run(ctx context.Context, p *plan.Plan, samples []byte) ([]byte, error) {
	task, err := r.task(ctx, p, samples)
	if err != nil {
		return nil, err
	}
	res, err := r.box.Run(ctx, task)
	switch {
	case err != nil:
		return nil, fmt.Errorf("running the plan locally: %w", err)
	case res.Status == sandbox.OK:
		return res.Output, nil
	}
	if f, ok := interpreter.ParseFailure(res.Errors); ok {
		return nil, &SampleError{f}
	}
	return nil, fmt.Errorf("the plan failed locally: %s", res.Detail)
}

// task loads a program for the plan, and returns the task that computes the samples with it.
func (r *Runner) task(ctx context.Context, p *plan.Plan, samples []byte) (task sandbox.Task, err error) {
	task = sandbox.Task{Input: samples, FuelLimit: cmp.Or(r.Fuel, maxFuel), MaxOutput: maxPayload}
	data := int64(len(samples))
	for _, out := range p.Outputs {
		data += int64(out.Bytes())
	}
	rounded := func(n int64) int64 { return max(minMemory, int64(1)<<bits.Len64(uint64(n))) }
	key := programKey{memory: p.MemoryBytes, data: rounded(2 * data), shared: p.Size()}
	if size := int(p.Size()); size > maxInline || p.MemoryBytes > DefaultJobMemory { // A large memory must not be rounded up.
		task.Shared = r.sharedData(p)
	} else {
		key = programKey{memory: rounded(p.MemoryBytes + p.Size() + data)}
		key.data = key.memory
		r.input = append(slices.Grow(r.input[:0], size+len(samples))[:size], samples...)
		task.Input = r.input
		if err := r.Files.ReadPart(p, r.input[:size], 0); err != nil {
			return task, err
		}
	}
	key.kind = p.Kind
	task.Module, err = r.load(ctx, key)
	return task, err
}

func (r *Runner) sharedData(p *plan.Plan) *sandbox.Shared {
	shared := &sandbox.Shared{Size: uint64(p.Size())}
	rand.Read(shared.Name[:]) // A hash would need another pass over the weights.
	shared.Load = func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			part := make([]byte, 4<<20)
			for at := int64(0); at < p.Size(); at += int64(len(part)) {
				part = part[:min(int64(len(part)), p.Size()-at)]
				if err := r.Files.ReadPart(p, part, at); !yield(part, err) || err != nil {
					return
				}
			}
		}
	}
	return shared
}

// load returns the name of a loaded program.
func (r *Runner) load(ctx context.Context, key programKey) (name [32]byte, err error) {
	if r.box == nil {
		r.box, err = sandbox.New(sandbox.Config{
			MaxPayload: maxPayload, MaxModuleMemory: link.MaxMemory, CacheDir: r.CacheDir, RunTimeout: sandbox.NoTimeout,
		})
		if err != nil {
			return name, err
		}
		r.programs = map[programKey][32]byte{}
	}
	if name, ok := r.programs[key]; ok {
		return name, nil
	}
	program, memory := key.kind.Interpreter(key.memory)
	settings := link.Settings{Memory: min(memory+uint64(key.data), link.MaxMemory)}
	if key.shared > 0 {
		program, _ = key.kind.Shared(key.memory)
		settings.Files = []link.File{{Name: interpreter.File, Shared: uint32(key.shared)}}
	}
	if program, err = link.Bind(program, settings); err != nil {
		return name, err
	}
	form, err := link.Prepare(program, false)
	if err != nil {
		return name, err
	}
	name = wasm.Name(form.Metered)
	if err := r.box.Load(ctx, name, form.Metered); err != nil {
		return name, err
	}
	r.programs[key] = name
	return name, nil
}

// Close stops the sandbox. The runner can still be used, and keeps the outputs of Evaluate.
func (r *Runner) Close() error {
	if r.box == nil {
		return nil
	}
	box := r.box
	r.box = nil
	r.input = nil
	return box.Close()
}
