package infercmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference"
	"github.com/shardy-network/orchestrator/gateway/client/inference/generation"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// GenerateCommand returns the "shardy generate" command.
func GenerateCommand(a *core.App) *cobra.Command {
	var f inference.GenerateRequest
	c := &cobra.Command{
		Use:   "generate MODEL",
		Short: "Continue or score prompts with a GGUF language model, or describe it",
		Args:  cobra.ExactArgs(1),
		Long: "Run a language model in GGUF format, of the Llama, Qwen2 or Qwen3 architecture. The workers compute every prompt, and\n" +
			"the results are verified bit for bit. Without --input and --prompt, describe the model.\n\n" +
			"The input has one prompt per line, or is a CSV or JSON Lines table whose columns fill the placeholders of --prompt, or\n" +
			"has requests in OpenAI's batch format. The output has one row for each row of the input. A row that is invalid or too\n" +
			"long has the cause instead of an answer, and the command then exits with 1 unless --max-failures allows that.",
		Example: "  shardy generate model.gguf --prompt 'Once upon a time' --local\n" +
			"  shardy generate model.gguf --input prompts.txt --max-tokens 100 --temperature 0 -o answers.jsonl\n" +
			"  shardy generate model.gguf --input requests.jsonl -o results.jsonl\n" +
			"  shardy generate model.gguf --input reviews.csv --prompt 'Is this review positive? {text}' --choices yes,no -o labels.csv",
	}
	c.RunE = a.RunE(func(ctx context.Context, args []string) error {
		if err := checkUnusedFlags(&f, c); err != nil {
			return err
		}
		command := workcmd.RecordedCommand(c, args, "pool", nil)
		if err := f.StartRecording(a.Workspace(), command, workcmd.ReleaseVersions); err != nil {
			return err
		}
		return generate(ctx, a, args[0], &f)
	})
	addGenerateFlags(&f, c)
	return c
}

// checkUnusedFlags refuses the flags that have no effect without prompts, or with --local.
func checkUnusedFlags(f *inference.GenerateRequest, c *cobra.Command) (err error) {
	remote := new(cobra.Command)
	workcmd.AddPipelineFlags(new(submit.Options), remote, "pool")
	workcmd.AddProvenanceFlag(new(submit.Request), remote)
	c.Flags().Visit(func(flag *pflag.Flag) {
		switch {
		case err != nil || c.InheritedFlags().Lookup(flag.Name) != nil:
		case !f.HasPrompts() && flag.Name != "memory" && flag.Name != "input":
			err = core.Usagef("--%s requires --input or --prompt", flag.Name)
		case f.Local && (remote.Flags().Lookup(flag.Name) != nil || flag.Name == "name"):
			err = core.Usagef("--%s applies to work on an orchestrator: omit it or --local", flag.Name)
		}
	})
	return err
}

// ReplayGenerate replays "shardy generate".
func ReplayGenerate(ctx context.Context, a *core.App, r *submit.Replay) error {
	f := new(inference.GenerateRequest)
	f.Replay = r
	c := &cobra.Command{Args: cobra.ExactArgs(1)}
	addGenerateFlags(f, c)
	args, err := workcmd.ParseRecorded(&f.Request, c, r.Recorded.Command, "pool")
	if err != nil {
		return err
	}
	if !f.HasPrompts() || f.Local {
		return provenance.Uncheckedf("the recorded command has no work for an orchestrator")
	}
	if err := cmp.Or(f.CheckRecordedOutput(), a.Workspace().DeclareInput(f.Input)); err != nil {
		return err
	}
	return generate(ctx, a, args[0], f)
}

// generate runs or describes the language model in a file.
func generate(ctx context.Context, a *core.App, file string, f *inference.GenerateRequest) error {
	if err := f.Validate(); err != nil {
		return err
	}
	if f.HasPrompts() && a.JSON && f.ToStdout() {
		return core.Usagef("--json requires an output file: use --output FILE")
	}
	if !f.HasPrompts() && !f.IsGiven("memory") { // The description says how much the model needs.
		f.JobMiB = link.MaxMemory >> 20
	}
	m, err := inference.OpenLanguageModel(a.Workspace(), file, f.JobMiB)
	if err != nil {
		return err
	}
	defer m.Close()
	switch {
	case !f.HasPrompts() && a.JSON:
		return a.PrintJSON(m.Describe())
	case !f.HasPrompts():
		return a.PrintFields(m.Describe().Fields()...)
	}
	f.Connect = connector(a)
	result, err := inference.Generate(ctx, a.Workspace(), m, f)
	if err != nil || f.Replay != nil {
		return err
	}
	if a.JSON {
		return cmp.Or(a.PrintJSON(result), result.CheckFailures(f))
	}
	logGenerated(a, &result, f.Local)
	return result.CheckFailures(f)
}

func logGenerated(a *core.App, r *inference.GenerateResult, isLocal bool) {
	if r.FailedRows == r.Rows {
		a.Logf("no row can be computed")
		return
	}
	text := phrase.Count(r.Rows-r.FailedRows, "row") + " computed and verified"
	if isLocal {
		text = phrase.Count(r.Rows-r.FailedRows, "row") + " computed on this machine"
	}
	if r.FailedRows > 0 {
		text += fmt.Sprintf(", %d failed", r.FailedRows)
	}
	text += fmt.Sprintf(": %s read and %d generated", phrase.Count(r.PromptTokens, "token"), r.GeneratedTokens)
	if r.Reused > 0 {
		text += fmt.Sprintf("; %d of %s reused", r.Reused, phrase.Count(r.Chunks, "chunk"))
	}
	if r.TokensPerSecond > 0 {
		text += fmt.Sprintf(", %.1f tokens/s", r.TokensPerSecond)
	}
	a.Logf("%s", text)
}

func addGenerateFlags(f *inference.GenerateRequest, c *cobra.Command) {
	fl := c.Flags()
	o := &f.Rows
	fl.StringVar(&f.Input, "input", "", "file of prompts, table or OpenAI batch file; - for stdin")
	fl.StringVar(&o.InputFormat, "input-format", "",
		"lines, csv or jsonl; jsonl without --prompt is a batch file (default: from the input's extension, otherwise lines)")
	fl.StringVar(&o.Prompt, "prompt", "",
		"prompt for each row, with placeholders such as {text} for its columns; without --input, the only prompt (default: each line)")
	fl.StringSliceVar(&o.Choices, "choices", nil, "score these continuations and select the most likely, instead of generating text")
	fl.BoolVar(&o.Chat, "chat", false, "pass each prompt through the model's chat template, as the user's message")
	fl.StringVar(&o.System, "system", "", "system message before each prompt; implies --chat")
	fl.StringVar(&o.TemplateVariables, "template-variables", "",
		"variables for the chat template as a `JSON` object, for example {\"enable_thinking\":false}")
	addSamplingFlags(o, fl)
	core.OutputFlag(c, &f.Output, "output", "o", "-", "output file, or - for stdout")
	fl.StringVar(&o.Format, "format", "", "output format: csv, tsv or jsonl (default: from the output file's extension, otherwise jsonl)")
	fl.StringSliceVar(&o.KeepColumns, "keep-columns", nil, "columns of the input to copy to the output (default: all)")
	fl.BoolVar(&o.PlainCells, "plain-cells", false, "do not put an apostrophe before cells that a spreadsheet would take for a formula")
	fl.BoolVar(&f.Local, "local", false, "compute on one CPU of this machine, with the same results and without an orchestrator")
	fl.Uint32Var(&o.MaxFailures, "max-failures", 0, "maximum number of rows that may fail without failing the command")
	fl.Uint64Var(&f.JobMiB, "memory", inference.DefaultJobMemory>>20, "maximum memory of a job, in MiB, for the weights and the texts")
	fl.IntVar(&f.ChunkRows, "chunk-rows", 0,
		"number of rows per chunk, as far as a job can take them (default: from the model, the input and the connected workers)")
	fl.StringVar(&f.Name, "name", "", "name of the pipeline (default: the model's file name)")
	cmdline.GroupFlags(c, cmdline.CommonGroup, "input", "output", "prompt", "choices", "chat", "max-tokens", "temperature", "local")
	cmdline.GroupFlags(c, "Sampling", "top-k", "top-p", "stop", "seed", "seed-column", "logprobs")
	cmdline.GroupFlags(c, "Chat", "system", "template-variables")
	cmdline.GroupFlags(c, "Table", "input-format", "format", "keep-columns", "plain-cells")
	workcmd.AddPipelineFlags(&f.Options, c, "pool")
	workcmd.AddProvenanceFlag(&f.Request, c)
	cmdline.GroupFlags(c, "Resource", "memory", "chunk-rows")
	cmdline.GroupFlags(c, "Submission", "max-failures", "name")
	describeFuel(fl, "the model and the prompts")
	f.Given = fl.Changed
}

func addSamplingFlags(o *generation.Options, fl *pflag.FlagSet) {
	fl.IntVar(&o.MaxTokens, "max-tokens", generation.DefaultMaxTokens, "maximum number of tokens in each answer")
	fl.Float64Var(&o.Temperature, "temperature", 1, "number by which the logits are divided; 0 always takes the most likely token")
	fl.IntVar(&o.TopK, "top-k", 0, "draw only among this many most likely tokens (default: all)")
	fl.Float64Var(&o.TopP, "top-p", 1, "draw only among the most likely tokens that together have this probability")
	fl.StringArrayVar(&o.Stop, "stop", nil, "end an answer before this text, in which a backslash has no special meaning (may be repeated)")
	fl.Uint64Var(&o.Seed, "seed", 0, "number from which the seed of each row is derived; another gives other samples")
	fl.StringVar(&o.SeedColumn, "seed-column", "", "column that has the seed of each row, to repeat rows of an earlier output")
	fl.BoolVar(&o.LogProbs, "logprobs", false, "add a column with the log-probability of each answer")
}
