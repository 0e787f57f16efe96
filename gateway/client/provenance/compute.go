package provenance

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"io"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// groupBytes is the default of StageSpec.chunk_bytes for a reduction.
	groupBytes = 1 << 20
	// maxChunkBytes is the size of the largest usual chunk, and the max_input_bytes of a file that records none.
	maxChunkBytes = 16 << 20
)

// A Program is a stage that this machine has prepared.
type Program struct {
	Stage
	Data       *sandbox.Shared
	MaxOutput  uint64 // 0 selects a default
	Feed       eventv1.StageFeed
	ChunkBytes uint64 // see StageSpec.chunk_bytes

	source []byte // the argument of Prepare
	code   []byte
	memory uint64
	// usualOutput is the size of the largest output for which memory is reserved.
	usualOutput uint64
	// inputLimit is the max_input_bytes of the deployment whose run is repeated, or 0.
	inputLimit uint64
}

// Prepare validates and meters the program's module, as an orchestrator does.
func (p *Program) Prepare(module []byte) error {
	form, err := link.Prepare(module, false)
	if err != nil {
		return err
	}
	const pageBytes = 64 << 10
	p.source = module
	p.code = form.Metered
	p.memory = uint64(form.Info.MemoryPages) * pageBytes
	p.Module = sha256.Sum256(p.code)
	return nil
}

// Memory returns the size of a prepared module's memory, in bytes.
func (p *Program) Memory() uint64 { return p.memory }

// Joins reports whether a chunk of the stage derives from several outputs.
func (p *Program) Joins() bool {
	return p.Feed == eventv1.StageFeed_STAGE_FEED_GATHER || p.Feed == eventv1.StageFeed_STAGE_FEED_REDUCE
}

// A Machine has the resources for local computations.
type Machine struct {
	Memory   uint64 // bytes for all chunks that are computed at once
	CacheDir string // see sandbox.Config
	// Saves, if set, lets a check that was interrupted continue its long chunks.
	Saves *saves.Dir
}

// A pool holds the sandboxes of a machine.
type pool struct {
	idle  chan *sandbox.Sandbox // its capacity is the number of chunks that can be computed at once
	saves *saves.Dir
}

// open returns a pool with a sandbox for each core, as far as the memory allows.
func (m Machine) open(stages ...*Program) (pool, error) {
	config := sandbox.Config{
		CacheDir:        m.CacheDir,
		RunTimeout:      sandbox.NoTimeout,
		CompileTimeout:  time.Minute,
		MaxModuleMemory: 64 << 20,
		Nice:            -1, // A user waits for the result.
	}
	shared, payload := uint64(0), uint64(2*maxChunkBytes)
	for _, p := range stages {
		config.MaxModuleMemory = max(config.MaxModuleMemory, p.memory)
		payload = max(payload, p.usualOutput)
		if p.Data != nil {
			shared = max(shared, p.Data.Size)
		}
	}
	config.MaxPayload = config.MaxModuleMemory
	need := config.MaxModuleMemory + shared + 2*payload
	if need > m.Memory {
		return pool{}, Uncheckedf("a chunk needs %d MiB of memory: raise --memory", need>>20+1)
	}
	boxes := pool{idle: make(chan *sandbox.Sandbox, min(uint64(runtime.GOMAXPROCS(0)), m.Memory/need)), saves: m.Saves}
	for range cap(boxes.idle) {
		box, err := sandbox.New(config)
		if err != nil {
			boxes.close()
			return pool{}, err
		}
		boxes.idle <- box
	}
	return boxes, nil
}

func (boxes pool) close() {
	for len(boxes.idle) > 0 {
		_ = (<-boxes.idle).Close() // All results have been received.
	}
}

// An input is the content of a chunk.
type input struct {
	data   []byte
	source *sandbox.Source // takes the place of data if that is large
}

// A result is the outcome of a chunk.
type result struct {
	sandbox.Result
	sum Sum // of the output, if there is one
}

// An outputUse says what a caller needs of a chunk's output.
type outputUse int

const (
	onlySum outputUse = iota
	wholeOutput
)

// run passes a chunk through some stages, until one fails. An error says nothing about the chunk.
func (boxes pool) run(ctx context.Context, chunk input, use outputUse, stages ...*Program) (res result, err error) {
	box := <-boxes.idle
	defer func() { boxes.idle <- box }()
	for i, p := range stages {
		if !box.Loaded(p.Module) {
			err = box.Load(ctx, p.Module, p.code)
		}
		if err == nil {
			task := sandbox.Task{
				Module: p.Module, Input: chunk.data, Source: chunk.source, Shared: p.Data, FuelLimit: p.Fuel, MaxOutput: p.MaxOutput,
			}
			if use == onlySum && i == len(stages)-1 {
				task.Sink = func(output io.Reader, _ uint64) (err error) {
					res.sum, err = hashContent(output)
					return err
				}
			}
			res.Result, err = boxes.saves.Run(ctx, box, saves.Task{Task: task})
		}
		if err != nil {
			return res, cmp.Or(context.Cause(ctx), Uncheckedf("this machine cannot compute a chunk: %v", err))
		}
		if res.Status != sandbox.OK {
			return res, nil
		}
		chunk = input{data: res.Output}
	}
	if use == wholeOutput {
		res.sum = sha256.Sum256(res.Output)
	}
	return res, nil
}

// Concatenate computes some chunks, which must all succeed, and returns their joined outputs.
func (m Machine) Concatenate(ctx context.Context, p *Program, chunks [][]byte) ([]byte, error) {
	boxes, err := m.open(p)
	if err != nil {
		return nil, err
	}
	defer boxes.close()
	l, err := m.runLevel(ctx, boxes, p, chunks)
	if err != nil {
		return nil, err
	}
	outputs := l.outputs()
	if len(outputs) < len(chunks) {
		return nil, Uncheckedf("the preparation of a stage fails on this machine")
	}
	return bytes.Join(outputs, nil), nil
}

func (m Machine) runLevel(ctx context.Context, boxes pool, p *Program, chunks [][]byte) (*level, error) {
	l := m.newLevel(len(chunks))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(cap(boxes.idle))
	for i, chunk := range chunks {
		group.Go(func() error {
			res, err := boxes.run(ctx, input{data: chunk}, wholeOutput, p)
			return cmp.Or(err, l.put(i, res))
		})
	}
	return l, group.Wait()
}

// A level holds the results of all chunks of a stage, or of one repetition of a reduction.
type level struct {
	results []result
	bytes   atomic.Uint64
	limit   uint64
}

// newLevel leaves memory for the previous level, and for the chunks that were joined from it.
func (m Machine) newLevel(chunks int) *level {
	return &level{results: make([]result, chunks), limit: m.Memory / 4}
}

// put may be called concurrently for different chunks.
func (l *level) put(chunk int, res result) error {
	if l.bytes.Add(uint64(len(res.Output))) > l.limit {
		return Uncheckedf("the intermediate outputs exceed %d MiB: raise --memory", l.limit>>20)
	}
	l.results[chunk] = result{Result: sandbox.Result{Status: res.Status, Output: res.Output}, sum: res.sum}
	return nil
}

// load puts the claimed outcomes of all chunks. Later stages do not depend on the cause of a failure.
func (l *level) load(claimed Outputs) error {
	for i := range l.results {
		l.results[i].Status = sandbox.Trap
	}
	return claimed.Each(func(chunk int, data []byte) error {
		return l.put(chunk, result{Result: sandbox.Result{Status: sandbox.OK, Output: data}, sum: claimed.List[chunk].SHA256})
	})
}

// outputs omits the chunks that have failed.
func (l *level) outputs() (all [][]byte) {
	for _, res := range l.results {
		if res.Status == sandbox.OK {
			all = append(all, res.Output)
		}
	}
	return all
}

// groupLimit returns the size at which a group of a reduction ends.
func (p *Program) groupLimit() uint64 {
	size := cmp.Or(p.ChunkBytes, groupBytes)
	return min(size, cmp.Or(p.inputLimit, size))
}

// feed returns the stage's chunks for the outputs of the previous level.
func (p *Program) feed(outputs [][]byte) (chunks [][]byte, err error) {
	switch p.Feed {
	case eventv1.StageFeed_STAGE_FEED_GATHER:
		joined := bytes.Join(outputs, nil)
		if p.ChunkBytes == 0 || p.ChunkBytes >= uint64(len(joined)) {
			return [][]byte{joined}, nil
		}
		if uint64(len(joined))/p.ChunkBytes > pipeline.MaxStageChunks {
			return nil, Differencef("a stage has more chunks than a pipeline allows")
		}
		return slices.Collect(slices.Chunk(joined, int(p.ChunkBytes))), nil
	case eventv1.StageFeed_STAGE_FEED_REDUCE:
		for _, group := range pipeline.ReduceGroups(Refs(outputs...), p.groupLimit()) {
			chunks = append(chunks, bytes.Join(outputs[:len(group)], nil))
			outputs = outputs[len(group):]
		}
		return chunks, nil
	default:
		return outputs, nil
	}
}

// Refs returns the references to some blobs.
func Refs(blobs ...[]byte) (refs []*eventv1.BlobRef) {
	for _, blob := range blobs {
		sum := sha256.Sum256(blob)
		refs = append(refs, &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(blob))})
	}
	return refs
}
