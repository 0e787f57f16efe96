package inference

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

func oneStage() *Network {
	return &Network{stages: []stage{{plan: &plan.Plan{}, memory: 8 << 20}}, jobMemory: DefaultJobMemory}
}

func cutFor(t *testing.T, c capacity, count int, costOf costFunc, perChunk int) []chunk {
	t.Helper()
	n := oneStage()
	chunks, err := n.cut(count, costOf, n.chunkLimits(c, count, costOf, perChunk))
	if err != nil {
		t.Fatal(err)
	}
	return chunks
}

func TestChunkSizes(t *testing.T) {
	smallInput, slow, many, littleFuel := defaultCapacity, defaultCapacity, defaultCapacity, defaultCapacity
	smallInput.workerInput, slow.slow, many.workers, littleFuel.job.fuel = 64<<10, true, 100, fuelMargin<<27
	brief := defaultCapacity
	brief.halvings = 3
	row, image := cost{4 << 10, 4, 1 << 10}, cost{1 << 10, 4, 1 << 26}
	for _, c := range []struct {
		name                  string
		capacity              capacity
		sample                cost
		count, perChunk, want int
	}{
		{"little work is one chunk", defaultCapacity, row, 200, 0, 200},
		{"input", defaultCapacity, row, 1000, 0, 256},
		{"workers that accept little", smallInput, row, 1000, 0, 16},
		{"output", defaultCapacity, cost{4, 1 << 20, 1}, 1000, 0, 4},
		{"a sample above the targets", defaultCapacity, cost{4, 6 << 20, 1}, 10, 0, 1},
		{"fuel", defaultCapacity, image, 10_000, 0, 64},
		{"slow workers", slow, image, 10_000, 0, 16},
		{"workers that leave early", brief, image, 10_000, 0, 8},
		{"a low fuel limit", littleFuel, image, 10_000, 0, 2},
		{"a small input is shared", defaultCapacity, image, 100, 0, 4},
		{"a slightly larger one is cut in the same way", defaultCapacity, image, 120, 0, 4},
		{"many workers", many, image, 1024, 0, 4},
		{"the flag", smallInput, row, 1000, 300, 300},
		{"the flag and a job's limit", defaultCapacity, row, 10_000, 9000, 4096},
	} {
		if got := cutFor(t, c.capacity, c.count, func(int) []cost { return []cost{c.sample} }, c.perChunk)[0].count; got != c.want {
			t.Errorf("%s: %d samples per chunk, want %d", c.name, got, c.want)
		}
	}
}

// Chunks cover the samples in order, and each is as large as the targets allow.
func TestChunksOfUnequalSamples(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	costs := make([]cost, 5000)
	for i := range costs {
		costs[i] = cost{1 << random.IntN(18), 1 << random.IntN(20), 1 << random.IntN(31)}
	}
	target, next := cost{chunkInput, chunkOutput, chunkFuel}, 0
	for _, c := range cutFor(t, defaultCapacity, len(costs), func(i int) []cost { return costs[i : i+1] }, 0) {
		var sum cost
		for _, x := range costs[next : next+c.count] {
			sum = sum.plus(x)
		}
		if c.first != next || !slices.Equal(c.costs, []cost{sum}) || !sum.within(target) {
			t.Fatalf("chunk %+v follows sample %d and costs %+v", c, next, sum)
		}
		if next += c.count; next < len(costs) && sum.plus(costs[next]).within(target) {
			t.Fatalf("chunk %+v has space for the next sample", c)
		}
	}
	if next != len(costs) {
		t.Errorf("the chunks have %d samples, want %d", next, len(costs))
	}
}

func TestRoundedMemoryFitsSmallWorkers(t *testing.T) {
	s := stage{plan: &plan.Plan{}, memory: 58 << 20}
	if got := s.settings(cost{in: 8, out: 8}, DefaultJobMemory).Memory; got != minWorkerMemory {
		t.Errorf("%d bytes of memory, want %d", got, minWorkerMemory)
	}
}

func TestModuleDoesNotDependOnInput(t *testing.T) {
	s := oneStage().stages[0]
	if few, many := s.settings(cost{in: 8, out: 8}, DefaultJobMemory), s.settings(cost{in: chunkInput, out: chunkOutput}, DefaultJobMemory); few.Memory != many.Memory {
		t.Errorf("%d and %d bytes of memory", few.Memory, many.Memory)
	}
}

func TestHeavyStagesGetLargerChunks(t *testing.T) {
	t.Parallel()
	const count = 1024
	costOf := func(int) []cost { return []cost{{in: 1, out: 1, fuel: chunkFuel}} }
	weights := make([]byte, heavyStageBytes+1)
	for size, want := range map[int]int{heavyStageBytes: count, heavyStageBytes + 1: count / 8} {
		n := &Network{stages: []stage{{plan: &plan.Plan{Bytes: weights[:size]}}}, jobMemory: DefaultJobMemory}
		chunks, err := n.cut(count, costOf, n.chunkLimits(defaultCapacity, count, costOf, 0))
		if err != nil || len(chunks) != want {
			t.Errorf("%d bytes of weights: got %d chunks, want %d (error: %v)", size, len(chunks), want, err)
		}
	}
}
