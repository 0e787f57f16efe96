package workcmd

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/written"
)

const samplePipeline = `{
  "input": "corpus.gz", "split": "lines", "output": "/out.txt", "fuel": "1_000", "label": {"team": "a"}, "no-reuse": true,
  "stages": [
    {"program": "map.wasm", "args": ["-v", "a,b"], "env": {"B": "1", "A": "x=y"}, "data": {"words": "../words.txt"}, "fuel": 2e11, "memory": 128.000},
    {"program": "sum.wasm", "feed": "reduce", "chunk-size": 4096, "env": ["C=3"]},
    {"program": "top.wasm", "fuel": 1.5e9}
  ]
}`

func applyPipelineFile(text string, args ...string) (f *runFlags, program string, err error) {
	f = new(runFlags)
	c := f.command()
	cmdline.ReadNumbers(c)
	p, err := parsePipelineFile([]byte(text), "dir/")
	if err = errors.Join(err, c.ParseFlags(args)); err == nil {
		program, err = p.apply(f, c.Flags())
	}
	return f, program, err
}

func TestPipelineFileSetsFlags(t *testing.T) {
	f, program, err := applyPipelineFile(samplePipeline)
	if err != nil {
		t.Fatal(err)
	}
	sum, top := f.Later[0], f.Later[1]
	for what, ok := range map[string]bool{
		"paths":        program == "dir/map.wasm" && f.Input == "dir/corpus.gz" && f.Output == "/out.txt" && sum.File == "dir/sum.wasm",
		"data":         slices.Equal(f.Data, []string{"words=dir/../words.txt"}),
		"arguments":    slices.Equal(f.Args, []string{"-v", "a,b"}) && sum.Request.Args == nil,
		"environment":  slices.Equal(f.Env, []string{"B=1", "A=x=y"}) && slices.Equal(sum.Request.Env, []string{"C=3"}),
		"fuel":         f.Fuel == 2e11 && sum.Request.Fuel == 1000 && sum.Request.IsGiven("fuel") && top.Request.Fuel == 1.5e9,
		"memory":       f.MemoryMiB == 128 && top.Request.MemoryMiB == 0,
		"feeds":        sum.Feed == feeds["reduce"] && sum.ChunkBytes == 4096 && top.Feed == feeds["each"] && f.ChunkSize == 0,
		"shared flags": f.NoReuse && slices.Equal(top.Request.Labels, []string{"team=a"}),
	} {
		if !ok {
			t.Errorf("wrong %s: %+v, %+v, %+v", what, f, sum.Request, top.Request)
		}
	}
}

func TestFlagsOverridePipelineFile(t *testing.T) {
	f, _, err := applyPipelineFile(samplePipeline, "--input", "other", "--fuel", "7", "--env", "Z=1")
	if err != nil {
		t.Fatal(err)
	}
	if f.Input != "other" || f.Fuel != 7 || f.Later[0].Request.Fuel != 7 || f.Later[1].Request.Fuel != 7 ||
		!slices.Equal(f.Env, []string{"Z=1"}) || !slices.Equal(f.Later[0].Request.Env, []string{"C=3"}) {
		t.Errorf("got %+v and %+v", f, f.Later[0].Request)
	}
}

func TestEveryProgramFlagIsKeyOfStage(t *testing.T) {
	stageCommand(new(submit.Request)).Flags().VisitAll(func(flag *pflag.Flag) {
		values := []string{`true`, `1`, `"1s"`, `[1]`, `["a=b"]`}
		if !slices.ContainsFunc(values, func(value string) bool {
			stage := `{"program": "a", "` + flag.Name + `": ` + value + `}`
			if flag.Name == "chunk-env" { // Later stages refuse it.
				f, _, err := applyPipelineFile(`{"stages": [` + stage + `]}`)
				return err == nil && f.IsGiven(flag.Name)
			}
			f, _, err := applyPipelineFile(`{"stages": [` + stage + `,` + stage + `]}`)
			name := strings.Replace(flag.Name, "time-limit", "fuel", 1)
			return err == nil && f.IsGiven(name) && f.Later[0].Request.IsGiven(name)
		}) {
			t.Errorf("%s takes none of %s", flag.Name, values)
		}
	})
}

func TestPipelineFileRefusals(t *testing.T) {
	second := func(keys string) string {
		return "{\"stages\": [{\"program\": \"a\"},\n{\"program\": \"b\", " + keys + "}]}"
	}
	for text, want := range map[string]string{
		``:                                  "it is empty",
		`[]`:                                "want an object",
		`{}`:                                `"stages" is missing`,
		`{"stages": []}`:                    "column 2: stages: want a list of 1 to 16",
		`{"stages": ["a"]}`:                 "stages[0]: want an object",
		`{"stages": [{}]}`:                  `stages[0]: the key "program" is missing`,
		`{"stages": [{"feed": "reduce"}]}`:  "stages[0].feed: the first stage reads the input",
		`{"stages": [{"program": "a"}]} {}`: "column 32: unexpected data",
		`{"stages": [{"program": "a"},]}`:   "line 1, column 30",
		`{"input": "a", "input": "b"}`:      `duplicate field "input"`,
		`{"inptu": "a"}`:                    "inptu: unknown key; the keys here are canary, chunk-size,",
		`{"token": "a"}`:                    "unknown key",
		`{"then": ["a"]}`:                   "unknown key",
		`{"args": []}`:                      "args: this key belongs in a stage",
		`{"spec": {}}`:                      "shardy pipeline submit",
		`{"input": null}`:                   "input: want a string",
		`{"hidden": "yes"}`:                 "want true or false",
		second(`"split": "lines"`):          "line 2, column 18: stages[1].split: unknown key",
		second(`"feed": "all"`):             "want each, gather or reduce",
		second(`"chunk-size": 5`):           "requires the feed gather or reduce",
		second(`"args": "-v"`):              "stages[1].args: want a list",
		second(`"args": ["a", 1]`):          "line 2, column 32: stages[1].args[1]: want a string",
		second(`"args": [], "arg": []`):     "the same key",
		second(`"env": {"A": 1}`):           "stages[1].env.A: want a string",
		second(`"env": {"A=B": "1"}`):       "no equals sign",
		second(`"fuel": 1.5`):               "want a whole number",
		second(`"fuel": 1e30`):              "out of range",
		second(`"fuel": "1,000"`):           "write 1000",
		second(`"memory": [1]`):             "want a number",
	} {
		if _, _, err := applyPipelineFile(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

// FuzzPipelineFile checks that a file is either refused as text or can be applied.
func FuzzPipelineFile(f *testing.F) {
	f.Add(samplePipeline)
	f.Add("\ufeff" + `{"stages": [{"program": "a"}, {"program": "b", "feed": "gather", "chunk-size": "0x10"}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		if _, program, err := applyPipelineFile(text); err == nil && program == "" || err != nil && !errors.Is(err, written.ErrText) {
			t.Fatalf("program %q, error %v", program, err)
		}
	})
}
