package inference

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/generation"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// togetherFactor limits how far a chunk exceeds the usual fuel in order to have texts that its job computes together.
// With native kernels, the largest such chunk takes less than a minute; docs/figures.md has one that is nearly as large.
const togetherFactor = 128

// canaryRequest is the input on which the orchestrator tries the program. Any prompt of the user's could take minutes.
var canaryRequest = interpreter.Request{Tokens: []int32{0}, MaxTokens: 1, TopP: 1}

// cut divides the valid rows into chunks.
func (g *generator) cut() (err error) {
	c := g.capacity
	totalFuel := uint64(0)
	for i, size := range g.rows.Sizes {
		totalFuel += size.Fuel
		if size.InputBytes > c.job.in || size.OutputBytes > c.job.out {
			return g.rowTooLarge(i)
		}
		if size.Fuel > c.job.fuel && !g.request.IsGiven("fuel") {
			name, err := g.rows.Name(i, 1)
			return cmp.Or(err, submit.Refusedf("%s may need %d fuel, but the policy's max_fuel is %d: divide the row, or set --fuel to try it",
				name, size.Fuel, c.job.fuel))
		}
	}
	costOf := func(i int) []cost {
		size := g.rows.Sizes[i]
		return []cost{{in: size.InputBytes, out: size.OutputBytes, fuel: size.Fuel}}
	}
	count := len(g.rows.Valid)
	limits := g.network.chunkLimits(c, count, costOf, g.request.ChunkRows)
	if count > 0 && g.request.ChunkRows == 0 {
		limits.stages[0].fuel = max(limits.stages[0].fuel, g.togetherFuel(totalFuel))
	}
	g.chunks, err = g.network.cut(count, costOf, limits)
	if err != nil {
		return submit.Usagef("%d rows would need more than 1,000,000 chunks: set a higher --chunk-rows, or split the input into several runs", count)
	}
	return nil
}

// togetherFuel returns the fuel of as many average requests as a job computes together. That is several times faster per
// token than one text alone, because the weights are read once for all. Every connected worker should still get a chunk.
func (g *generator) togetherFuel(totalFuel uint64) uint64 {
	c := g.capacity
	requests := uint64(g.rows.RequestCount)
	texts := min(plan.MaxTexts, ceilPowerOfTwo(requests/ceilPowerOfTwo(uint64(c.workers))))
	return min(texts*ceilPowerOfTwo(totalFuel/requests), togetherFactor*c.targetFuel(g.network), c.job.fuel/fuelMargin)
}

func (g *generator) rowTooLarge(i int) error {
	name, err := g.rows.Name(i, 1)
	size := g.rows.Sizes[i]
	return cmp.Or(err, submit.Refusedf("%s has %s of input and up to %s of output, but a job may have only %s and %s here: "+
		"see max_input_bytes and max_output_bytes in the policy, and --max-output",
		name, submit.FormatBytes(size.InputBytes), submit.FormatBytes(size.OutputBytes),
		submit.FormatBytes(g.capacity.job.in), submit.FormatBytes(g.capacity.job.out)))
}

// load returns the input of a chunk's job.
func (g *generator) load(c chunk) ([]byte, error) {
	requests, err := g.rows.Requests(c.first, c.count)
	return interpreter.EncodeChunk(requests), err
}

// batch cuts the rows, and returns the module and the chunks of the pipeline. It also sets the fuel and memory limits of
// the request, unless their flags were given.
func (g *generator) batch() (b submit.Batch, err error) {
	if err := g.cut(); err != nil {
		return b, err
	}
	f := &g.request.Request
	b = g.network.newBatch(f)
	b.SizeAdvice = " unless you set a lower --chunk-rows"
	b.Canary = interpreter.EncodeChunk([]interpreter.Request{canaryRequest})
	b.Load = func(i int) ([]byte, error) { return g.load(g.chunks[i]) }
	var largest cost
	for _, c := range g.chunks {
		input, err := g.load(c)
		if err != nil {
			return b, err
		}
		name, err := g.rows.Name(c.first, c.count)
		if err != nil {
			return b, err
		}
		b.Sizes = append(b.Sizes, len(input))
		b.Names = append(b.Names, name)
		largest = largest.max(c.costs[0])
	}
	works, err := g.network.stageWork([]cost{largest}, g.capacity, f)
	if err != nil {
		return b, err
	}
	setStages(&b, f, works)
	return b, nil
}

// A chunkReader returns the results of chunk i, which has the given requests.
type chunkReader func(i int, requests []interpreter.Request) ([]interpreter.Result, error)

// write writes all rows with the results that read returns for each chunk, in order.
func (g *generator) write(out io.Writer, isTerminal bool, read chunkReader) (generation.Summary, error) {
	i := -1
	return g.rows.Write(out, isTerminal, func() ([]interpreter.Result, error) {
		i++
		requests, err := g.rows.Requests(g.chunks[i].first, g.chunks[i].count)
		if err != nil {
			return nil, err
		}
		return read(i, requests)
	})
}

// parseOutput returns the results in the whole output of one chunk.
func (g *generator) parseOutput(output []byte, requests []interpreter.Request) ([]interpreter.Result, error) {
	r := bytes.NewReader(output)
	results, err := interpreter.ReadResults(r, requests, g.model.Vocabulary)
	if err == nil && r.Len() > 0 {
		return nil, interpreter.ErrMalformedResults
	}
	return results, err
}

// errNotRead ends a download whose results are no longer read.
var errNotRead = errors.New("the results are not read")

// convert implements [submit.Converter].
func (g *generator) convert(out io.Writer, download func(io.Writer) error) (err error) {
	from, to := io.Pipe()
	downloaded := make(chan error)
	go func() {
		err := download(to)
		to.CloseWithError(err)
		downloaded <- err
	}()
	outputs := bufio.NewReader(from)
	g.result.Summary, err = g.write(out, g.isTerminal(), func(_ int, requests []interpreter.Request) ([]interpreter.Result, error) {
		return interpreter.ReadResults(outputs, requests, g.model.Vocabulary)
	})
	if err == nil {
		if _, end := outputs.ReadByte(); end == nil {
			err = interpreter.ErrMalformedResults
		}
	}
	from.CloseWithError(errNotRead)
	if downloadErr := <-downloaded; downloadErr != nil && !errors.Is(downloadErr, errNotRead) {
		return downloadErr
	}
	return err
}
