package generation

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/chat"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/projections/tasktable"
)

// DefaultMaxTokens limits an answer unless its request does. A shorter rest of the context lowers it.
const DefaultMaxTokens = 256

// The logits are divided by the temperature, and must stay far within the range of float32.
const (
	minTemperature = 0.0001
	maxTemperature = 100
)

// Sampling says how a prompt is continued; see [interpreter.Request].
type Sampling struct {
	MaxTokens   int
	Temperature float64
	TopK        int
	TopP        float64
	Stop        []string
}

// check refuses a value that is out of range. name converts the name of a field in OpenAI's API to the user's spelling.
func (s *Sampling) check(name func(field string) string) error {
	isBadStop := func(stop string) bool { return stop == "" || len(stop) > interpreter.MaxStopBytes }
	switch {
	case s.MaxTokens < 0:
		return fmt.Errorf("%s is %d: want 0 or more", name("max_tokens"), s.MaxTokens)
	case s.Temperature != 0 && !(s.Temperature >= minTemperature && s.Temperature <= maxTemperature):
		return fmt.Errorf("%s is %v: want 0, or %v to %v", name("temperature"), s.Temperature, minTemperature, maxTemperature)
	case s.TopK < 0:
		return fmt.Errorf("%s is %d: want a positive number, or 0 for all tokens", name("top_k"), s.TopK)
	case !(float32(s.TopP) > 0 && s.TopP <= 1):
		return fmt.Errorf("%s is %v: want more than 0 and at most 1", name("top_p"), s.TopP)
	case len(s.Stop) > maxStops || slices.ContainsFunc(s.Stop, isBadStop):
		return fmt.Errorf("%s: want at most %d strings of 1 to %d bytes", name("stop"), maxStops, interpreter.MaxStopBytes)
	}
	return nil
}

// request returns the request that continues tokens. It omits the settings that have no effect at a temperature of 0,
// so that they do not prevent the reuse of a chunk.
func (s *Sampling) request(tokens []int32) interpreter.Request {
	r := interpreter.Request{Tokens: tokens, MaxTokens: s.MaxTokens, TopP: 1, Stop: s.Stop}
	if s.Temperature > 0 && s.MaxTokens > 0 {
		r.Temperature = float32(s.Temperature)
		r.TopK = s.TopK
		r.TopP = float32(s.TopP)
	}
	return r
}

// Options hold the flags of "shardy generate" that describe its input and output, which the manual describes.
type Options struct {
	InputFormat string // lines, csv or jsonl; by default it follows from the file's name
	Prompt      string // with placeholders for the columns
	Choices     []string

	Chat              bool
	System            string
	TemplateVariables string // a JSON object

	Sampling
	Seed       uint64 // the source of the default seeds
	SeedColumn string
	LogProbs   bool

	Format      string
	KeepColumns []string
	PlainCells  bool

	MaxFailures uint32 // the number of rows that may fail
}

// An inputKind is the form of the input, which also decides that of the output.
type inputKind int

const (
	promptInput   inputKind = iota // There is no file, and --prompt is the only row.
	linesInput                     // Each line is a row with one column.
	tableInput                     // CSV or TSV with a header
	documentInput                  // Each line is a JSON object, whose fields are the columns.
	batchInput                     // Each line is a request in OpenAI's batch format.
)

func (o *Options) inputKind(f *submit.Request) inputKind {
	extension := filepath.Ext(strings.TrimSuffix(strings.ToLower(f.Input), ".gz"))
	switch format := cmp.Or(o.InputFormat, strings.TrimPrefix(extension, ".")); {
	case f.Input == "":
		return promptInput
	case format == "csv" || format == "tsv":
		return tableInput
	case format != "jsonl" && format != "ndjson" && format != "json":
		return linesInput
	case f.IsGiven("prompt"):
		return documentInput
	}
	return batchInput
}

func (o *Options) isChat(f *submit.Request) bool { return o.Chat || f.IsGiven("system") }

// These flags have no effect with --choices, and with the second list none with a batch file.
var (
	samplingFlags = []string{"max-tokens", "temperature", "top-k", "top-p", "stop", "seed-column", "logprobs"}
	tableFlags    = []string{"choices", "chat", "system", "template-variables", "keep-columns", "plain-cells"}
)

// Validate refuses flags that are invalid, contradict each other or would have no effect.
func (o *Options) Validate(f *submit.Request) error {
	flagName := func(field string) string { return "--" + strings.ReplaceAll(field, "_", "-") }
	if err := o.check(flagName); err != nil {
		return submit.Usagef("%w", err)
	}
	texts := slices.Concat([]string{o.Prompt, o.System}, o.Choices, o.Stop)
	switch kind := o.inputKind(f); {
	case !slices.Contains([]string{"", "lines", "csv", "jsonl"}, o.InputFormat):
		return submit.Usagef("--input-format %s: want lines, csv or jsonl", o.InputFormat)
	case !utf8.ValidString(strings.Join(texts, " ")):
		return submit.Usagef("--prompt, --system, --choices and --stop must be in UTF-8")
	case kind == batchInput:
		return o.validateForBatch(f)
	case kind == promptInput && o.InputFormat != "":
		return submit.Usagef("--input-format requires --input")
	case kind == tableInput && !f.IsGiven("prompt"):
		return submit.Usagef("%s is a table: name its column of prompts, as in --prompt '{text}', or set --input-format lines", f.Input)
	case f.IsGiven("template-variables") && !o.isChat(f):
		return submit.Usagef("--template-variables applies to the chat template: add --chat")
	case f.IsGiven("seed") && o.SeedColumn != "":
		return submit.Usagef("--seed and --seed-column both set the seeds: omit one of them")
	}
	_, variablesErr := o.variables()
	_, formatErr := o.tableFormat(f)
	return cmp.Or(o.validateChoices(f), variablesErr, formatErr)
}

func (o *Options) validateForBatch(f *submit.Request) error {
	for _, flag := range slices.Concat(samplingFlags, tableFlags) {
		if f.IsGiven(flag) {
			return submit.Usagef("--%s does not apply to a batch file, whose requests have their own settings: "+
				"omit it, or set --prompt if the lines of %s are rows of a table", flag, f.Input)
		}
	}
	format, err := o.tableFormat(f)
	if err == nil && format != tasktable.JSONLines {
		return submit.Usagef("the results of a batch file are JSON Lines, not %s: name the output .jsonl", format)
	}
	return err
}

func (o *Options) validateChoices(f *submit.Request) error {
	if !f.IsGiven("choices") {
		return nil
	}
	for _, flag := range append([]string{"seed"}, samplingFlags...) {
		if f.IsGiven(flag) {
			return submit.Usagef("--%s has no effect with --choices, which generates no text: omit it", flag)
		}
	}
	if len(o.Choices) < 2 {
		return submit.Usagef("--choices: want at least two, separated by commas")
	}
	for i, choice := range o.Choices {
		if strings.TrimSpace(choice) == "" || slices.Contains(o.Choices[:i], choice) {
			return submit.Usagef("--choices: %q is empty or repeated", choice)
		}
	}
	return nil
}

func (o *Options) variables() (given chat.Variables, err error) {
	if o.TemplateVariables != "" && json.Unmarshal([]byte(o.TemplateVariables), &given) != nil {
		return nil, submit.Usagef(`--template-variables: want a JSON object, such as {"enable_thinking":false}`)
	}
	return given, nil
}

// tableFormat follows the rules of a sweep's table, except that the default is JSON Lines.
func (o *Options) tableFormat(f *submit.Request) (tasktable.Format, error) {
	table := submit.SweepOptions{Format: o.Format}
	format, err := table.TableFormat(f.Output)
	if o.Format == "" && tasktable.FormatOf(f.Output) == "" {
		format = tasktable.JSONLines
	}
	return format, err
}
