package inference

import (
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"slices"

	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Targets for the size of a chunk. A verified chunk is reused only if a later run cuts it in the
// same way. The targets are therefore powers of two, which stay the same when the input grows a
// little or a few workers come and go.
const (
	chunkFuel     = 1 << 32 // a few seconds of work
	slowChunkFuel = 1 << 30 // the same for workers of the lowest tier
	minChunkFuel  = 1 << 26 // less work is not worth a job
	chunkInput    = 1 << 20 // a worker on a slow link receives this within seconds
	chunkOutput   = 4 << 20
	minChunks     = 16 // a small input is cut into at least this many chunks, unless minChunkFuel prevents it

	heavyStageBytes = 128 << 20
	heavyChunkFuel  = 1 << 35 // replaces chunkFuel if a stage has more than heavyStageBytes of weights
)

// A cost is the bytes of input and output and the estimated fuel of some samples in one stage.
type cost struct{ in, out, fuel uint64 }

func (c cost) plus(d cost) cost {
	return cost{in: c.in + d.in, out: c.out + d.out, fuel: c.fuel + d.fuel}
}

func (c cost) max(d cost) cost {
	return cost{in: max(c.in, d.in), out: max(c.out, d.out), fuel: max(c.fuel, d.fuel)}
}

func (c cost) within(limit cost) bool {
	return c.in <= limit.in && c.out <= limit.out && c.fuel <= limit.fuel
}

// A costFunc returns the cost of sample i in every stage. The caller must not modify the result.
type costFunc func(i int) []cost

// sampleCosts returns the costs of the network's samples.
func (n *Network) sampleCosts() costFunc {
	if n.variants != nil {
		return n.variantCosts()
	}
	var costs []cost
	for _, s := range n.stages {
		costs = append(costs, s.cost())
	}
	return func(int) []cost { return costs }
}

// A chunk is a run of consecutive samples that one job computes.
type chunk struct {
	first, count int
	costs        []cost // the sum over its samples, by stage
}

// A capacity describes what the deployment and its connected workers can take.
type capacity struct {
	job         cost   // the limits of one job
	workerInput uint64 // the largest input in bytes that some worker of every connected tier accepts
	workers     int    // the number of connected workers
	slow        bool   // all of them are in the lowest tier
	halvings    uint8  // see submit.Sizing
	status      *operatorv1.GetStatusResponse
}

// defaultCapacity is that of a deployment with the default policy, whose workers are unknown.
var defaultCapacity = capacity{
	job:         cost{in: submit.MaxInput, out: defaultMaxOutput, fuel: 1 << 46},
	workerInput: submit.MaxInput,
}

// readCapacity asks the orchestrator for its limits and for the workers that may compute the work.
func readCapacity(ctx context.Context, api *submit.Remote, f *submit.Request) (capacity, error) {
	c := defaultCapacity
	res, err := api.GetPolicy(ctx, &operatorv1.GetPolicyRequest{})
	if err != nil {
		return c, err
	}
	status, err := api.GetStatus(ctx, &operatorv1.GetStatusRequest{})
	if err != nil {
		return c, err
	}
	lower := func(limit *uint64, to uint64) { *limit = min(*limit, cmp.Or(to, *limit)) } // 0 means unknown
	c.job.out = cmp.Or(f.MaxOutput, c.job.out)
	lower(&c.job.in, res.Policy.GetMaxInputBytes())
	lower(&c.job.out, res.Policy.GetMaxOutputBytes())
	lower(&c.job.fuel, res.Policy.GetMaxFuel())
	if f.IsGiven("fuel") {
		lower(&c.job.fuel, f.Fuel)
	}
	highest := uint32(0)
	for _, t := range status.Workers {
		if t.Connected > 0 && t.Tier >= max(f.Tier, 1) {
			lower(&c.workerInput, t.MaxInputBytes)
			c.workers += int(t.Connected)
			highest = max(highest, t.Tier)
		}
	}
	c.slow = highest == 1
	c.status = status
	return c, nil
}

// targetFuel returns the fuel at which a chunk aims.
func (c capacity) targetFuel(n *Network) uint64 {
	if c.slow {
		return slowChunkFuel >> c.halvings
	}
	// With very large weights, loading them would take longer than a chunk of the usual size.
	if _, weights, _ := largestNeeds(n.stages); weights > heavyStageBytes {
		return heavyChunkFuel >> c.halvings
	}
	return chunkFuel >> c.halvings
}

// fitToFleet reduces the target for workers that leave early. If an earlier run had the same network and samples, it
// restores that run's view of the fleet instead, which gives the same chunks.
func (c *capacity) fitToFleet(ws *submit.Workspace, n *Network, s *dataset.Samples, f *submit.Request) error {
	first, err := n.stageSamples(s).Read(0, 1)
	if err != nil {
		return err
	}
	return c.keepSizing(ws, n, f, "--chunk-samples", first, s.Count)
}

// keepSizing is fitToFleet for count samples, of which first is the first. sizeFlag is the flag that sets a fixed size.
func (c *capacity) keepSizing(
	ws *submit.Workspace, n *Network, f *submit.Request, sizeFlag string, first []byte, count int,
) error {
	start, err := n.readPlan(n.stages[0], 0, 1<<20) // This suffices to tell networks apart.
	if err != nil {
		return err
	}
	present := submit.Sizing{Halvings: submit.Halvings(c.status, c.targetFuel(n)), Workers: c.workers, Slow: c.slow}
	kept := f.KeepSizing(ws, c.status, present, sizeFlag, start, first, fmt.Append(nil, bits.Len(uint(count))))
	c.halvings = kept.Halvings
	c.workers = kept.Workers
	c.slow = kept.Slow
	return nil
}

// check returns an error if the policy of the deployment does not allow a job with one sample.
func (c capacity) check(n *Network) error {
	for _, s := range n.stages {
		if one := s.cost(); one.in > c.job.in || one.out > c.job.out {
			return submit.Refusedf(
				"%s: a sample has %s of input and %s of output, but a job may have only %s and %s here: "+
					"see max_input_bytes and max_output_bytes in the policy, and --max-output",
				n.file, submit.FormatBytes(one.in), submit.FormatBytes(one.out), submit.FormatBytes(c.job.in),
				submit.FormatBytes(c.job.out),
			)
		}
	}
	return nil
}

// chunkLimits bound a chunk. A sample that exceeds them is a chunk of its own.
type chunkLimits struct {
	samples int    // 0 means any number
	stages  []cost // by stage
}

// chunkLimits returns the limits for the chunks of count samples. perChunk is the value of
// --chunk-samples, which replaces the targets but not the limits of a job.
func (n *Network) chunkLimits(c capacity, count int, costOf costFunc, perChunk int) chunkLimits {
	c.job.fuel /= fuelMargin
	if perChunk > 0 {
		return chunkLimits{samples: perChunk, stages: slices.Repeat([]cost{c.job}, len(n.stages))}
	}
	totals := make([]uint64, len(n.stages))
	for i := range count {
		for stage, sample := range costOf(i) {
			totals[stage] += sample.fuel
		}
	}
	var l chunkLimits
	for i, s := range n.stages {
		// Every job begins by copying the weights, which should be a small part of its work.
		least := max(minChunkFuel, ceilPowerOfTwo(4*uint64(s.plan.Size())))
		share := floorPowerOfTwo(slices.Max(totals) / max(minChunks, ceilPowerOfTwo(uint64(2*c.workers))))
		target := cost{in: chunkInput, out: chunkOutput, fuel: c.targetFuel(n)}
		if i > 0 {
			target.in = chunkOutput
		}
		l.stages = append(l.stages, cost{
			in:   min(target.in, c.job.in, c.workerInput),
			out:  min(target.out, c.job.out),
			fuel: min(target.fuel, c.job.fuel, max(share, least)),
		})
	}
	return l
}

func floorPowerOfTwo(n uint64) uint64 { return 1 << (bits.Len64(max(n, 1)) - 1) }
func ceilPowerOfTwo(n uint64) uint64  { return 1 << bits.Len64(max(n, 1)-1) }

// cut divides count samples into chunks that stay within the limits and within a job's memory.
func (n *Network) cut(count int, costOf costFunc, l chunkLimits) (chunks []chunk, err error) {
	for i := range count {
		costs := costOf(i)
		if len(chunks) == 0 || !n.fits(&chunks[len(chunks)-1], costs, l) {
			if len(chunks) == submit.MaxChunks {
				return nil, tooManyChunks(count)
			}
			chunks = append(chunks, chunk{first: i, costs: make([]cost, len(costs))})
		}
		last := &chunks[len(chunks)-1]
		last.count++
		for stage, c := range costs {
			last.costs[stage] = last.costs[stage].plus(c)
		}
	}
	return chunks, nil
}

// fits reports whether a sample with the given costs can be added to c.
func (n *Network) fits(c *chunk, costs []cost, l chunkLimits) bool {
	for i := range n.stages {
		if sum := c.costs[i].plus(costs[i]); !sum.within(l.stages[i]) || n.stages[i].jobMemory(sum) > n.jobMemory {
			return false
		}
	}
	return c.count != l.samples
}

func tooManyChunks(samples int) error {
	return submit.Usagef("%d samples would need more than 1,000,000 chunks: set a higher --chunk-samples, or split the input into several runs", samples)
}
