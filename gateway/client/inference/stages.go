package inference

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

const (
	maxStages     = 16            // per pipeline
	maxParameters = 2_000_000_000 // about as many as the stages can hold in float32
	maxWeights    = 8 << 30       // bytes in an external weight file

	DefaultJobMemory = 512 << 20 // a worker's default memory limit; larger networks are split into stages
	minJobMemory     = 16 << 20  // the lowest --memory
	maxJobMemory     = 2 << 30   // the highest for a network, which is the limit of its plan

	maxStageWeights  = blocks.MaxSmallShared // in bytes; the workers of all releases take that much
	defaultMaxOutput = 16 << 20              // a job's output limit in bytes, unless --max-output raises it
	minWorkerMemory  = 64 << 20              // every worker has this much
	workerMaxOutput  = 64 << 20              // the highest --max-output that a worker accepts by default
)

// A stage is a part of a network that fits in a job's memory. Most networks have only one.
type stage struct {
	plan      *plan.Plan
	memory    uint64 // bytes that the program needs, excluding its input and output
	twoCopies bool   // see Network
}

// makePlan plans the network, and splits it if it does not fit in a job's memory. On failure it sets
// n.planErr.
func (n *Network) makePlan(pixels *plan.Pixels) {
	n.plan = nil
	n.stages = nil
	n.whole = nil
	n.pixels = pixels
	defer n.local.Close()
	n.planErr = n.local.Files.Use(func() (err error) {
		n.whole, err = n.prepare()
		return err
	})
	if n.planErr != nil {
		return
	}
	stages, err := n.chooseStages()
	if err == nil {
		err = n.setStages(stages)
	}
	n.planErr = err
}

func (n *Network) prepare() (*plan.Network, error) {
	if n.variants != nil {
		return n.planOptions().PrepareVariants(n.model, n.variants)
	}
	return n.planOptions().Prepare(n.model)
}

// planOptions returns the options for planning the network. Close n.local after planning.
func (n *Network) planOptions() plan.Options {
	return plan.Options{
		Sizes:           n.sizes,
		Pixels:          n.pixels,
		Evaluate:        n.local.Evaluate,
		MaxWidenedBytes: int64(min(n.jobMemory, DefaultJobMemory) / 4),
	}
}

// A memoryError reports that a network does not fit in a job's memory.
type memoryError struct {
	needs, has uint64 // in bytes; needs is the least of all usable splits, or 0 if there is none
	stages     int    // the value of --stages
	limit      uint64 // the highest --memory, in bytes
	wideCuts   bool   // a split that fits passes too much data between its stages
}

func (e *memoryError) Error() string {
	text := fmt.Sprintf("the weights and one sample need %s of memory, but a job has only %s",
		submit.FormatBytes(e.needs), submit.FormatBytes(e.has))
	if e.needs == 0 {
		text = fmt.Sprintf("a stage would have more than %s of weights", submit.FormatBytes(maxStageWeights))
	}
	if e.wideCuts {
		text += fmt.Sprintf(", and smaller stages would pass more than %s per sample to each other",
			submit.FormatBytes(submit.MaxInput))
	}
	var remedies []string
	if e.stages > 0 {
		remedies = append(remedies, "omit --stages")
	}
	if e.needs > 0 && e.needs <= e.limit {
		remedies = append(remedies, fmt.Sprintf("set --memory %d if the orchestrator and the workers allow that much",
			min(ceilPowerOfTwo(e.needs), e.limit)>>20))
	}
	return text + ": " + cmp.Or(strings.Join(remedies, ", or "), "use a smaller network or smaller samples")
}

// stageCounts returns the numbers of stages to try, in order.
func (n *Network) stageCounts() (counts []int) {
	if n.requestedStages > 0 {
		return []int{n.requestedStages}
	}
	// The counts that are too low for the weights come last. They only show how much memory would suffice.
	tooLow := int(n.whole.WeightBytes() / n.jobMemory)
	for i := range maxStages {
		counts = append(counts, (tooLow+i)%maxStages+1)
	}
	return counts
}

// chooseStages returns the fewest stages that stay within the limits of a job.
func (n *Network) chooseStages() ([]stage, error) {
	refusal := &memoryError{has: n.jobMemory, limit: maxJobMemory, stages: n.requestedStages}
	var splitErr error
	canSplit := false
	for _, count := range n.stageCounts() {
		stages, err := n.split(count)
		if err != nil {
			splitErr = cmp.Or(splitErr, err)
			continue
		}
		canSplit = true
		memory, weights, passed := largestNeeds(stages)
		switch {
		case weights > maxStageWeights:
		case passed > submit.MaxInput && n.requestedStages == 0: // Otherwise sizeObstacles reports it.
			refusal.wideCuts = refusal.wideCuts || memory <= n.jobMemory
		case memory <= n.jobMemory:
			return stages, nil
		default:
			refusal.needs = min(cmp.Or(refusal.needs, memory), memory)
		}
	}
	if !canSplit || refusal.needs == 0 && splitErr != nil {
		return nil, splitErr
	}
	return nil, refusal
}

// largestNeeds returns the most bytes that any stage needs for one sample: of memory, of weights, and of
// input from the previous stage.
func largestNeeds(stages []stage) (memory, weights, passed uint64) {
	for i, s := range stages {
		memory = max(memory, s.jobMemory(s.cost()))
		weights = max(weights, uint64(s.plan.Size()))
		if i > 0 {
			passed = max(passed, s.cost().in)
		}
	}
	return memory, weights, passed
}

func (n *Network) split(count int) (stages []stage, err error) {
	plans, err := n.whole.Split(count)
	for _, p := range plans {
		_, memory := interpreter.Shared(p.MemoryBytes) // An embedded plan needs the same.
		stages = append(stages, stage{plan: p, memory: memory, twoCopies: n.twoCopies})
	}
	return stages, err
}

func (n *Network) setStages(stages []stage) error {
	all := &plan.Plan{Inputs: stages[0].plan.Inputs, Outputs: stages[len(stages)-1].plan.Outputs}
	for _, s := range stages {
		all.Steps += s.plan.Steps
		all.Operations += s.plan.Operations
		all.Work += s.plan.Work
	}
	if n.batchSize > 0 {
		if err := unbatch(all, n.batchSize); err != nil {
			return err
		}
	}
	n.plan = all
	n.stages = stages
	return nil
}

// computeLocally computes a few small samples on this machine. The sandbox holds several copies of a
// stage's weights, so the stages are much smaller than those for workers, if the network allows that.
func (n *Network) computeLocally(ctx context.Context, data []byte) ([]byte, error) {
	const stageBytes = 4 << 20
	count := int(n.whole.WeightBytes()/stageBytes) + 1
	plans, err := n.whole.Split(count)
	for err != nil && count > 1 {
		count /= 2
		plans, err = n.whole.Split(count)
	}
	debug.FreeOSMemory() // The planner's garbage is as large as the sandbox.
	defer n.local.Close()
	for _, p := range plans {
		data, err = n.local.Run(ctx, p, data)
		if err != nil {
			break
		}
	}
	return data, err
}

// isShared reports whether the stage's plan is too large to embed in the program.
func (s *stage) isShared() bool { return s.plan.Size() > interpreter.MaxInside }

// formatStages describes the stages: their number, the size of their weights, and the data passed
// between them.
func (n *Network) formatStages() string {
	var text strings.Builder
	text.WriteString(fmt.Sprintf("%d, with", len(n.stages)))
	for i, s := range n.stages {
		if i > 0 {
			text.WriteString(",")
		}
		text.WriteString(" " + submit.FormatBytes(uint64(s.plan.Size())))
	}
	text.WriteString(" of weights;")
	for i, s := range n.stages[1:] {
		if i > 0 {
			text.WriteString(",")
		}
		in, _ := s.sampleBytes()
		text.WriteString(" " + submit.FormatBytes(uint64(in)))
	}
	return text.String() + " per sample passed between them"
}

// sampleBytes returns the sizes of the stage's input and output for one sample.
func (s *stage) sampleBytes() (in, out int) {
	for _, p := range s.plan.Inputs {
		in += p.Bytes()
	}
	for _, p := range s.plan.Outputs {
		out += p.Bytes()
	}
	return in, out
}

// cost returns the cost of one sample. TestFamilies compares the estimated fuel with the actual.
func (s *stage) cost() cost {
	in, out := s.sampleBytes()
	return cost{uint64(in), uint64(out), s.plan.Fuel()}
}

// jobMemory returns the bytes of memory that a job of the stage needs for a chunk.
func (s *stage) jobMemory(c cost) uint64 {
	// The WASI host always reserves space for an output of about the chunk's size. A larger output
	// needs spare space to grow in.
	reserved := min(c.in+4<<20, 16<<20)
	memory := s.memory + c.in + max(reserved, c.out+c.out/4) + 1<<20
	if s.isShared() && s.twoCopies {
		memory += uint64(s.plan.Size())
	}
	return memory
}

// settings returns the link settings of the stage's program for chunks of at most the given cost,
// which must fit in maxMemory. If the encoded plan, which includes the weights, is too large to embed
// in the program, they declare it as a file that all chunks share.
func (s *stage) settings(c cost, maxMemory uint64) link.Settings {
	// The memory is part of the module. Rounding it up gives runs with different inputs the same module,
	// which workers have already compiled, and whose verified chunks can be reused.
	// It must not exclude the smallest workers, however.
	if s.jobMemory(c) <= minWorkerMemory {
		maxMemory = min(maxMemory, minWorkerMemory)
	}
	const step = 1 << 20
	c.in, c.out = max((c.in+step-1)/step*step, chunkInput), max((c.out+step-1)/step*step, chunkOutput)
	if slices.ContainsFunc(s.plan.Outputs, func(p plan.Port) bool { return p.Variable }) {
		c.out = max(c.out, defaultMaxOutput) // The size of such an output is only an estimate.
	}
	set := link.Settings{Memory: min(s.jobMemory(c), maxMemory)}
	if s.isShared() {
		set.Files = []link.File{{Name: interpreter.File, Shared: uint32(s.plan.Size())}}
	}
	return set
}
