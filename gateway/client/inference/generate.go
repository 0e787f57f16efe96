package inference

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/generation"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/projections/tasktable"
)

// A GenerateRequest describes a run of a language model. Its fields are named after the flags of "shardy generate", which
// the manual describes. Of the embedded request, the options, the input, the output and the provenance apply.
type GenerateRequest struct {
	submit.Request
	Rows generation.Options

	JobMiB    uint64
	ChunkRows int  // the number of rows in a chunk; 0 derives it from the model and the workers
	Local     bool // compute on this machine

	// Connect returns the orchestrator. It is called once the rows have been checked, and never with Local or in a replay.
	Connect func() (*submit.Remote, error)
}

// HasPrompts reports whether there is anything to compute.
func (f *GenerateRequest) HasPrompts() bool { return f.Input != "" || f.IsGiven("prompt") }

// Validate refuses flags that are invalid for any model.
func (f *GenerateRequest) Validate() error {
	if err := checkJobMemory(&f.Request, f.JobMiB, link.MaxMemory); err != nil {
		return err
	}
	switch {
	case f.IsGiven("chunk-rows") && f.ChunkRows < 1:
		return submit.Usagef("--chunk-rows %d: want a positive number", f.ChunkRows)
	case f.IsGiven("input") && f.Input == "":
		return submit.Usagef("--input is empty: name a file, or - for standard input")
	case isDir(f.Input):
		return submit.Usagef("--input %s is a directory: name one file of prompts", f.Input)
	}
	return f.Rows.Validate(&f.Request)
}

// A GenerateResult is the --json output of "shardy generate" with prompts.
type GenerateResult struct {
	submit.RunResult
	generation.Summary
	TokensPerSecond float64 `json:"tokens_per_second"` // 0 if any chunk was reused
}

// CheckFailures returns an error if more rows have failed than --max-failures allows.
func (r *GenerateResult) CheckFailures(f *GenerateRequest) error {
	if r.FailedRows <= int(f.Rows.MaxFailures) {
		return nil
	}
	return submit.Failedf("%d of %s failed, and the output has the causes; the first is %s (--max-failures N accepts up to N)",
		r.FailedRows, phrase.Count(r.Rows, "row"), r.FirstFailure)
}

// Generate computes the rows of a request and writes their results. Rows that fail are not an error; see
// [GenerateResult.CheckFailures]. A replay has no result.
func Generate(ctx context.Context, ws *submit.Workspace, m *LanguageModel, f *GenerateRequest) (_ GenerateResult, err error) {
	prepared := ws.Waiting("the prompts to be read and tokenised")
	defer prepared()
	rows, err := generation.Read(ctx, ws, m.model, &f.Rows, &f.Request, m.limits())
	if err != nil {
		return GenerateResult{}, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	if err := m.planFor(rows); err != nil {
		return GenerateResult{}, submit.Refusedf("%s: %w", m.network.file, err)
	}
	prepared()
	g := &generator{LanguageModel: m, ws: ws, request: f, rows: rows}
	switch {
	case len(rows.Valid) == 0 && (f.Recorder != nil || f.Replay != nil):
		return GenerateResult{}, submit.Failedf("every row fails, so there is no work for a provenance file to describe")
	case f.Replay != nil:
		return GenerateResult{}, g.replay(ctx)
	case f.Local || len(rows.Valid) == 0:
		err = g.runLocally(ctx)
	default:
		err = g.run(ctx)
	}
	if err == nil {
		g.finishResult()
	}
	return g.result, err
}

// A generator holds the state of one run of a language model.
type generator struct {
	*LanguageModel
	ws      *submit.Workspace
	request *GenerateRequest
	rows    *generation.Rows

	capacity capacity
	chunks   []chunk // of the valid rows

	result GenerateResult
	took   time.Duration // for the computation
}

// run has the workers compute the rows.
func (g *generator) run(ctx context.Context) error {
	f := g.request
	api, err := f.Connect()
	if err != nil {
		return err
	}
	if err := g.fitToOrchestrator(ctx, api); err != nil {
		return err
	}
	b, err := g.batch()
	if err != nil {
		return err
	}
	counter := &tokenCounter{Progress: api.Progress, client: api.Client, tokens: g.chunkTokens}
	g.result.RunResult, err = submit.Compute(ctx, g.ws, &submit.Remote{Client: api.Client, Progress: counter}, b, &f.Request)
	if err != nil {
		return err
	}
	g.took = time.Since(counter.begin)
	g.result.OutputBytes, err = submit.ConvertOutputs(ctx, g.ws, api, g.result.ID, f.Output, g.convert)
	if err != nil || f.Recorder == nil {
		return err
	}
	f.Recorder.Choices = g.capacity.choices()
	return f.Recorder.Finish(ctx, g.ws, api, g.result.ID, g.convertRecorded)
}

// fitToOrchestrator sets the capacity.
func (g *generator) fitToOrchestrator(ctx context.Context, api *submit.Remote) (err error) {
	f := g.request
	g.capacity, err = readCapacity(ctx, api, &f.Request)
	if err != nil {
		return err
	}
	if g.network.stages[0].isShared() {
		twice, err := holdsPlanTwice(ctx, api, g.capacity)
		if err != nil {
			return err
		}
		if twice {
			return submit.Refusedf("the jobs of this orchestrator's release would hold the weights twice: upgrade it")
		}
	}
	if f.ChunkRows > 0 {
		return nil
	}
	first, err := g.load(chunk{first: 0, count: 1})
	if err != nil {
		return err
	}
	return g.capacity.keepSizing(g.ws, g.network, &f.Request, "--chunk-rows", first, len(g.rows.Valid))
}

// runLocally computes one chunk after another on this machine.
func (g *generator) runLocally(ctx context.Context) error {
	g.capacity = defaultCapacity
	if err := g.cut(); err != nil {
		return err
	}
	out, err := g.ws.OpenOutput(ctx, g.request.Output)
	if err != nil {
		return err
	}
	begin := time.Now()
	printedAt := begin
	tokens := uint64(0)
	g.network.local.Fuel = g.capacity.job.fuel
	g.result.Output = g.request.Output
	g.result.Chunks = len(g.chunks)
	g.result.Summary, err = g.write(out, g.isTerminal(), func(i int, requests []interpreter.Request) ([]interpreter.Result, error) {
		defer g.ws.Waiting("this machine to compute a chunk")()
		output, err := g.network.local.Run(ctx, g.network.stages[0].plan, interpreter.EncodeChunk(requests))
		if err != nil {
			return nil, err
		}
		tokens += g.chunkTokens(i, uint64(len(output)))
		if time.Since(printedAt) > localProgressInterval {
			printedAt = time.Now()
			g.ws.Logf("%d/%d chunks computed, %.0f tokens/s", i+1, len(g.chunks), float64(tokens)/time.Since(begin).Seconds())
		}
		return g.parseOutput(output, requests)
	})
	g.took = time.Since(begin)
	return out.Finish(err)
}

func (g *generator) isTerminal() bool { return g.request.ToStdout() && g.ws.OutIsTerminal }

// finishResult reports the differences between the model's answers and the output.
func (g *generator) finishResult() {
	r := &g.result
	if r.Cut > 0 {
		warn(g.ws, phrase.Count(r.Cut, "answer")+" ended at the default limit of tokens, with the finish_reason \"length\": "+
			"set --max-tokens, or max_tokens in a batch file")
	}
	if r.Escaped > 0 {
		report(g.ws, fmt.Sprintf("the table has an apostrophe in %s that a spreadsheet would take for a formula: --plain-cells omits it",
			phrase.Count(r.Escaped, "cell")))
	}
	if r.Encoded > 0 {
		report(g.ws, fmt.Sprintf("the table has content in %s that is not plain text, written as %s followed by base64",
			phrase.Count(r.Encoded, "cell"), tasktable.BinaryPrefix))
	}
	if r.Reused == 0 && g.took > 0 {
		r.TokensPerSecond = float64(r.PromptTokens+r.GeneratedTokens) / g.took.Seconds()
	}
	r.Notes = g.ws.Notes
}

// replay is the counterpart of run for a recorded command.
func (g *generator) replay(ctx context.Context) error {
	f := g.request
	g.capacity = recordedCapacity(f.Replay.Recorded.Choices)
	b, err := g.batch()
	if err != nil {
		return err
	}
	work, err := f.Replay.Work(ctx, g.ws, &b, &f.Request)
	if err != nil {
		return err
	}
	work.Convert = g.convertRecorded
	if failed := g.rows.Count - len(g.rows.Valid); failed > 0 {
		work.Notes = append(work.Notes, "the output has no answer for "+phrase.Count(failed, "row")+", which this machine cannot compute either")
	}
	return f.Replay.Check(work)
}

// convertRecorded implements [provenance.Converter]. Each output must answer exactly the requests of its own chunk.
func (g *generator) convertRecorded(outputs provenance.Outputs, files *provenance.Files) error {
	if len(outputs.List) != len(g.chunks) {
		return provenance.Differencef("the number of outputs is %d, but that of the chunks is %d", len(outputs.List), len(g.chunks))
	}
	return files.Write(g.request.Output, func(out io.Writer) error {
		_, err := g.write(out, false, func(i int, requests []interpreter.Request) ([]interpreter.Result, error) {
			if outputs.List[i].Failure != "" {
				return nil, provenance.Differencef("chunk %d has no output", i)
			}
			output, err := outputs.Read(i)
			if err != nil {
				return nil, err
			}
			results, err := g.parseOutput(output, requests)
			if err != nil {
				return nil, provenance.Differencef("chunk %d: %s", i, err)
			}
			return results, nil
		})
		return err
	})
}
