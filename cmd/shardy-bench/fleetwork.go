package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// countdown is the WebAssembly module of mode fleet. It counts down from the number in the first
// four bytes of its input, and then returns the first headSize bytes. Its fuel is thus proportional
// to a task's duration, as the server expects when it sets deadlines and judges a worker's speed.
const countdown = "\x00asm\x01\x00\x00\x00" +
	"\x01\x0c\x02\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e" + // types: (i32) i32, (i32, i32) i64
	"\x03\x03\x02\x00\x01" + // functions: one of each type
	"\x05\x04\x01\x01\x41\x41" + // memory of 65 pages
	"\x07\x26\x03\x06memory\x02\x00\x0cshardy_alloc\x00\x00\x0ashardy_run\x00\x01" +
	"\x0a\x29\x02\x05\x00\x41\x80\x08\x0b" + // shardy_alloc returns 1024
	"\x21\x00\x20\x00\x28\x02\x00\x21\x01" + // shardy_run: n = load(ptr)
	"\x03\x40\x20\x01\x41\x01\x6b\x22\x01\x41\x00\x4a\x0d\x00\x0b" + // do n-- while n > 0
	"\x20\x00\xad\x42\x20\x86\x42\x20\x84\x0b" // return ptr<<32 | 32

const (
	countdownFuel = 15 // fuel of a run, apart from its iterations
	iterationFuel = 9
	maxChunkSize  = 4 << 20  // the largest input that fits into the module's memory
	programMemory = 16 << 20 // of countdownProgram

	// medianFuelPerMs is the speed of the median worker. It is about a thousandth of a real
	// machine's, so that the referee can recompute a task without taking a core from the server.
	medianFuelPerMs = 1000
	// fuelHeadroom is the ratio of a job's fuel limit to the fuel that it uses. Users do not know
	// the exact amount, and deadlines follow from the limit.
	fuelHeadroom = 10
)

// benchmarkedFuelScale multiplies the fuel of tasks and the speed of workers if the server benchmarks them, because it
// would refuse a worker with medianFuelPerMs.
const benchmarkedFuelScale = 6000

// scaledCountdown returns the module countdown with scale times the fuel per iteration. The added instructions are
// no-ops, which cost the referee no time.
func scaledCountdown(scale uint64) []byte {
	const (
		alloc = "\x02\x05\x00\x41\x80\x08\x0b" // the number of functions, and the first one
		loop  = "\x03\x40"
	)
	sections, run, _ := strings.Cut(countdown, "\x29"+alloc+"\x21")
	run = strings.Replace(run, loop, loop+padding(scale), 1)
	return []byte(sections + sized(alloc+sized(run)))
}

// countdownResult returns the result of scaledCountdown for an input.
func countdownResult(input []byte, scale uint64) agent.Result {
	iterations := uint64(max(int32(binary.LittleEndian.Uint32(input)), 1))
	return agent.Result{
		Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: countdownFuel + iterations*iterationFuel*scale, Output: bytes.Clone(input[:headSize]),
	}
}

// workload describes a pipeline of mode fleet or history.
type workload struct {
	first   int // the number of the first chunk's payload
	chunks  int
	size    int           // of each chunk, in bytes
	task    time.Duration // the time that the median worker needs for a chunk
	segment time.Duration // the same for a segment; 0 if chunks run whole

	redundancy  int
	bound       uint32 // the requested wrong chunks per million, or 0
	fuelScale   uint64
	maxFailures uint32
	reuse       bool // the server looks for earlier verdicts
}

// chunkFuel returns the fuel that one chunk uses.
func (w workload) chunkFuel() uint64 {
	first := make([]byte, headSize)
	w.fill(0, first)
	return countdownResult(first, w.fuelScale).Fuel
}

// fill writes the first len(p) bytes of a chunk, at least headSize, to p.
func (w workload) fill(chunk int, p []byte) {
	binary.LittleEndian.PutUint64(p, uint64(w.task.Milliseconds())*medianFuelPerMs/iterationFuel)
	fillPayload(uint64(w.first+chunk), p[8:])
}

// pipelineClient runs a workload through the API of one orchestrator.
type pipelineClient struct {
	workload
	pipelines operatorv1connect.PipelineServiceClient
	inputs    operatorv1connect.PipelineInputServiceClient
	template  *eventv1.JobSpec

	// These fields are set by run.
	id       string
	uploaded time.Time
	last     *operatorv1.Pipeline // the latest state
}

// newPipelineClient returns a client for a workload, whose module it submits for validation.
func newPipelineClient(ctx context.Context, c *client, addr string, w workload) (*pipelineClient, error) {
	request := &operatorv1.AdmitModuleRequest{Module: scaledCountdown(w.fuelScale), Canary: make([]byte, headSize)}
	if w.segment > 0 {
		request.Module = countdownProgram(w.fuelScale)
		request.Program = &operatorv1.Program{Resumable: true, MemoryBytes: programMemory}
	}
	admitted, err := c.modules.AdmitModule(ctx, request)
	if err != nil {
		return nil, fmt.Errorf("validate module: %w", err)
	}
	return c.pipeline(addr, w, &eventv1.JobSpec{
		Module:      admitted.GetModule().GetName(),
		FuelLimit:   fuelHeadroom * w.chunkFuel(),
		SegmentFuel: uint64(w.segment.Milliseconds()) * medianFuelPerMs * w.fuelScale,
	}), nil
}

// pipeline returns a client for a workload whose jobs follow a template.
func (c *client) pipeline(addr string, w workload, template *eventv1.JobSpec) *pipelineClient {
	return &pipelineClient{
		workload:  w,
		pipelines: operatorv1connect.NewPipelineServiceClient(c.web, "http://"+addr, noCompression),
		inputs:    operatorv1connect.NewPipelineInputServiceClient(c.web, "http://"+addr, noCompression),
		template:  template,
	}
}

// maxPartChunks is the most chunks that are uploaded in one call.
const maxPartChunks = 1024

// part returns the chunks of the call that uploads the given one first, and whether more follow.
func (w workload) part(first int) (inputs []*operatorv1.ChunkInput, more bool) {
	end := min(first+min(maxPartChunks, maxChunkSize/w.size), w.chunks)
	for i := first; i < end; i++ {
		data := make([]byte, w.size)
		w.fill(i, data)
		inputs = append(inputs, &operatorv1.ChunkInput{Data: data})
	}
	return inputs, end < w.chunks
}

// submit submits the pipeline and uploads its chunks while it runs. It returns the pipeline's ID.
func (c *pipelineClient) submit(ctx context.Context) (string, error) {
	stage := &eventv1.StageSpec{Template: c.template, Policy: &eventv1.JobPolicy{Redundancy: uint32(c.redundancy), MaxWrongPerMillion: c.bound}}
	inputs, more := c.part(0)
	res, err := c.pipelines.SubmitPipeline(ctx, &operatorv1.SubmitPipelineRequest{Inputs: inputs, Spec: &eventv1.PipelineSpec{
		Name: "fleet", Stages: []*eventv1.StageSpec{stage}, MoreChunks: more, NoReuse: !c.reuse, MaxFailures: c.maxFailures,
	}})
	if err != nil {
		return "", fmt.Errorf("submit the pipeline: %w", err)
	}
	for sent := len(inputs); more; sent += len(inputs) {
		inputs, more = c.part(sent)
		if _, err := c.inputs.AddChunks(ctx, &operatorv1.AddChunksRequest{Id: res.GetId(), First: uint32(sent), Inputs: inputs, More: more}); err != nil {
			return "", fmt.Errorf("upload chunk %d of %d: %w", sent, c.chunks, err)
		}
	}
	return res.GetId(), nil
}

// run submits the pipeline, and waits until it has ended.
func (c *pipelineClient) run(ctx context.Context) (err error) {
	c.id, err = c.submit(ctx)
	c.uploaded = time.Now()
	if err != nil {
		return err
	}
	c.last, err = c.await(ctx, c.id)
	return err
}

// await waits until the pipeline has ended. It returns the pipeline's latest state, also with an
// error.
func (c *pipelineClient) await(ctx context.Context, id string) (*operatorv1.Pipeline, error) {
	stream, err := c.pipelines.WatchPipeline(ctx, &operatorv1.WatchPipelineRequest{Id: id})
	if err != nil {
		return nil, fmt.Errorf("watch the pipeline: %w", err)
	}
	var last *operatorv1.Pipeline
	for stream.Receive() {
		last = stream.Msg().GetPipeline()
	}
	if err := errors.Join(stream.Err(), stream.Close()); err != nil {
		return last, fmt.Errorf("watch the pipeline: %w", err)
	}
	if last.GetState() != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
		return last, fmt.Errorf("the pipeline ended as %s: %s", last.GetState(), last.GetDetail())
	}
	return last, nil
}

// countWrong downloads the output of a completed pipeline, and returns the number of chunks whose
// output is not the module's.
func (c *pipelineClient) countWrong(ctx context.Context, id string) (wrong int, err error) {
	stream, err := c.pipelines.DownloadOutput(ctx, &operatorv1.DownloadOutputRequest{Id: id, Join: true})
	if err != nil {
		return 0, fmt.Errorf("download the output: %w", err)
	}
	var output []byte
	for stream.Receive() {
		output = append(output, stream.Msg().GetData()...)
	}
	if err := errors.Join(stream.Err(), stream.Close()); err != nil {
		return 0, fmt.Errorf("download the output: %w", err)
	}
	if len(output) != c.chunks*headSize {
		return 0, fmt.Errorf("the output has %d bytes, want %d", len(output), c.chunks*headSize)
	}
	return c.wrongChunks(output), nil
}

func (w workload) wrongChunks(output []byte) (wrong int) {
	want := make([]byte, headSize)
	for i := range w.chunks {
		w.fill(i, want)
		if !bytes.Equal(output[i*headSize:][:headSize], want) {
			wrong++
		}
	}
	return wrong
}
