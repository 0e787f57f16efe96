package inference

import (
	"context"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// localProgressInterval is the least time between two lines of progress with --local.
const localProgressInterval = 2 * time.Second

// chunkTokens returns the number of tokens in the prompts and answers of chunk i, from the size of its output. That is an
// estimate if its requests differ in their numbers of alternatives.
func (g *generator) chunkTokens(i int, outputBytes uint64) uint64 {
	if i >= len(g.chunks) {
		return 0
	}
	c := g.chunks[i]
	var prompts, maxTokens, fixedBytes uint64
	for _, size := range g.rows.Sizes[c.first : c.first+c.count] {
		prompts += size.PromptTokens
		maxTokens += size.MaxTokens
		fixedBytes += size.FixedOutputBytes
	}
	if maxTokens == 0 || outputBytes < fixedBytes {
		return prompts
	}
	return prompts + maxTokens*(outputBytes-fixedBytes)/(c.costs[0].out-fixedBytes)
}

// A tokenCounter adds the rate of tokens to the display of one pipeline.
type tokenCounter struct {
	submit.Progress
	client *client.Client
	tokens func(chunk int, outputBytes uint64) uint64
	begin  time.Time // when the pipeline was submitted
}

func (t *tokenCounter) Pipeline(id string, chunks uint32, estimate string) submit.PipelineProgress {
	t.begin = time.Now()
	return countingDisplay{PipelineProgress: t.Progress.Pipeline(id, chunks, estimate), counter: t, id: id}
}

type countingDisplay struct {
	submit.PipelineProgress
	counter *tokenCounter
	id      string
}

func (d countingDisplay) Wait(ctx context.Context) (*operatorv1.Pipeline, error) {
	counting, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	group.Go(func() { d.count(counting) })
	return d.PipelineProgress.Wait(ctx)
}

// count ends silently at an error, because the wait reports those that matter.
func (d countingDisplay) count(ctx context.Context) {
	for result, err := range d.counter.client.Results(ctx, d.id) {
		if err != nil {
			return
		}
		if result.Output != nil && !result.Reused && !result.Corrected {
			d.AddTokens(d.counter.tokens(int(result.Chunk), result.Output.Size))
		}
	}
}
