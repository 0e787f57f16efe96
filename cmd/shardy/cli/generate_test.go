package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
)

func languageModel() *gguftest.File {
	return gguftest.Model(gguftest.Shape{Type: gguf.Q80, Layers: 1, Width: 64, Hidden: 64, Context: 1 << 16})
}

func TestGenerateRefusesBeforeAnyUpload(t *testing.T) {
	s := newScript(t)
	model := languageModel()
	s.write("m.gguf", model.Bytes())
	model.Metadata["general.architecture"] = "mamba"
	s.write("mamba.gguf", model.Bytes())
	s.write("line.onnx", linearNetwork.Bytes())
	s.write("in.txt", []byte("a\n"))
	s.write("in.jsonl", []byte(`{"custom_id":"a","url":"/v1/completions","body":{"prompt":"a","logit_bias":{"5":1}}}`))
	s.check("generate m.gguf", core.ExitOK, "65536")
	s.check("generate m.gguf --json", core.ExitOK, `"architecture":"llama"`)
	s.check("infer m.gguf", core.ExitRefused, "shardy generate")
	s.check("generate line.onnx", core.ExitRefused, "shardy infer")
	s.check("generate mamba.gguf --input in.txt", core.ExitRefused, "mamba")
	s.check("generate m.gguf --input in.jsonl", core.ExitRefused, `line 1: the field "logit_bias"`)
	s.check("generate m.gguf --input in.txt --chat", core.ExitRefused, "no chat template")
	s.check("generate m.gguf --input in.txt --memory 16", core.ExitRefused, "set --memory 32")
	s.check("generate m.gguf --input in.txt --memory 24 --max-tokens 60000", core.ExitFailed, "do not fit in a job's memory")
	s.check("generate m.gguf --input in.txt --max-output 100", core.ExitRefused, "line 1 has")
	s.check("generate m.gguf --input in.txt --local --pool lab", core.ExitUsage, "--pool applies to work on an orchestrator")
	s.check("generate m.gguf --input in.txt -o out.xlsx", core.ExitUsage, ".jsonl")
	s.check("generate m.gguf --input in.txt -o m.gguf", core.ExitUsage, "overwrite")
	s.check("generate m.gguf --input in.jsonl -o out.csv", core.ExitUsage, "JSON Lines")
	s.check("generate m.gguf --prompt {text}", core.ExitUsage, "without --input")
	s.check("generate m.gguf -o out.csv", core.ExitUsage, "requires --input or --prompt")
	s.expectNothingSubmitted()
}

func TestGenerateAdvisesToRepeatItAfterATimeout(t *testing.T) {
	soaktest.SkipShort(t)
	for _, flag := range []string{"--seed=1", "--no-reuse"} {
		t.Run(flag, func(t *testing.T) {
			s := newScript(t)
			s.write("m.gguf", languageModel().Bytes())
			s.world.Do(operatortest.Hold)
			runUntilTimeout := func(flags ...string) (advice []string) {
				ctx := manualDeadline{context.Background(), make(chan struct{})}
				expire := sync.OnceFunc(func() { close(ctx.expired) })
				defer expire()
				out, code := s.start(ctx, append([]string{"generate", s.path("m.gguf"), "--prompt", "a", "--max-tokens", "2", flag}, flags...)...)
				eventually(t, "the command waits for a worker", func() bool { return strings.Contains(out.String(), "being computed") })
				expire()
				got := <-code
				m := regexp.MustCompile(`get its output:  repeat this command(?: with (.*))?`).FindStringSubmatch(out.String())
				if got != core.ExitTimeout || m == nil {
					t.Fatalf("exit code %d\n%s", got, out)
				}
				return strings.Fields(m[1])
			}
			runUntilTimeout(runUntilTimeout()...)
			if s.check("pipeline list --json", core.ExitOK, ""); strings.Count(s.out, `"id"`) != 1 {
				t.Errorf("want one pipeline: %s", s.out)
			}
		})
	}
}

func TestTooMuchSharedDataIsRefusedBeforeItsUpload(t *testing.T) {
	s := newScript(t)
	config := scriptConfig()
	config.MaxSharedBytes = 1 << 20
	s.env["SHARDY_ADDRESS"] = operatortest.Start(t, config).URL
	s.write("in.txt", []byte("a"))
	s.write("weights", make([]byte, 4<<20))
	s.check("run program.wasm --input in.txt --data w=weights", core.ExitRefused, "it has 4.0 MiB, but this orchestrator accepts 1.0 MiB")
}

func TestGenerateWarnsOfTheApostrophesOfItsOwnTable(t *testing.T) {
	s := newScript(t)
	s.write("m.gguf", languageModel().Bytes())
	s.write("in.txt", []byte("- a\n'b'\n"))
	const command = "generate m.gguf --max-tokens 2 --local "
	s.check(command+"--input in.txt -o out.csv", core.ExitOK, "")
	s.check(command+"--input out.csv --prompt {text} --keep-columns text", core.ExitOK, "in 1 cell of out.csv, an apostrophe")
}

func TestGenerateGivesTheSameRowsEverywhere(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.write("m.gguf", languageModel().Bytes())
	prompts := []string{"again\n", "again\n"}
	for i := range 20 {
		prompts = append(prompts, fmt.Sprintln("a common prefix, and", i*i*i))
	}
	s.write("in.txt", []byte(strings.Join(prompts, "")))
	slices.Reverse(prompts)
	s.write("reversed.txt", []byte(strings.Join(prompts, "")))
	const command = "generate m.gguf --max-tokens 6 --top-k 50 --logprobs --timeout 15m "
	sortedRows := func(file string) []string { return slices.Sorted(strings.Lines(s.read(file))) }

	s.check(command+"--input in.txt --local -o local.jsonl", core.ExitOK, "22 rows computed on this machine")
	want := sortedRows("local.jsonl")
	if len(slices.Compact(slices.Clone(want))) != len(prompts) {
		t.Errorf("a repeated prompt has the same sample:\n%s", want)
	}
	for _, flags := range []string{"--input in.txt", "--input reversed.txt --chunk-rows 5"} {
		s.check(command+flags+" -o out.jsonl", core.ExitOK, "22 rows computed and verified")
		if got := sortedRows("out.jsonl"); !slices.Equal(got, want) || !strings.Contains(s.err, "tokens/s") {
			t.Errorf("%s: got\n%s\nwant\n%s\nand a rate in\n%s", flags, got, want, s.err)
		}
	}

	t.Log("another seed has the same module, and so can reuse its weights and its compiled code")
	var modules [2]struct{ Module string }
	for i := range modules {
		s.check(fmt.Sprint(command, "--input in.txt -o out.jsonl --json --seed ", i), core.ExitOK, `"rows":22,"failed_rows":0`)
		if err := json.Unmarshal([]byte(s.out), &modules[i]); err != nil || modules[i] != modules[0] {
			t.Errorf("got the modules %v, %v", modules, err)
		}
	}

	t.Log("a row is repeated from its seed")
	second := slices.Collect(strings.Lines(s.read("local.jsonl")))[1]
	s.write("second.jsonl", []byte(second))
	s.check(command+"--input second.jsonl --prompt {text} --seed-column seed --keep-columns text --local", core.ExitOK, "")
	if withoutSeed, _, _ := strings.Cut(second, `,"seed":`); s.out != withoutSeed+"}\n" {
		t.Errorf("got %swant %s", s.out, second)
	}
}

func TestGenerateScoresChoicesAsAnEvaluationDoes(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.write("m.gguf", languageModel().Bytes())
	s.check("generate m.gguf --local --prompt 1+1= --choices 2,34", core.ExitOK, "")
	var row struct {
		LogProb float64 `json:"logprob_34"`
	}
	if err := json.Unmarshal([]byte(s.out), &row); err != nil {
		t.Fatal(err)
	}
	s.in = []byte(`{"custom_id":"a","url":"/v1/completions","body":{"prompt":"1+1= 34","echo":true,"logprobs":1,"max_tokens":0}}`)
	s.check("generate m.gguf --local --input - --input-format jsonl", core.ExitOK, `"text":"1+1= 34"`)
	_, list, _ := strings.Cut(s.out, `"token_logprobs":`)
	var logProbs []float64
	if err := json.NewDecoder(strings.NewReader(list)).Decode(&logProbs); err != nil {
		t.Fatal(err)
	}
	difference := row.LogProb
	for _, logProb := range logProbs[len(logProbs)-len(" 34"):] {
		difference -= logProb
	}
	if row.LogProb >= 0 || max(difference, -difference) > 1e-4 {
		t.Errorf("--choices gives %v, but the tokens have %v", row.LogProb, logProbs)
	}
}

func TestGenerateIsVerifiedWithItsFailedRows(t *testing.T) {
	r := newRecording(t)
	r.write("m.gguf", languageModel().Bytes())
	r.write("in.csv", []byte("id,text,first\n1,good,yes\n2,bad,\n3,\"so, so\",yes\n"))
	const command = "generate m.gguf --input in.csv --prompt {text}? --choices {first},no --chunk-rows 1 -o out.csv"
	r.check(command+" --timeout 15m", core.ExitFailed, "1 of 3 rows failed")
	output := r.read("out.csv")
	if !strings.Contains(output, "\n2,bad,,failed: choice 1 is empty,,,,\n3,\"so, so\",yes,ok,") {
		t.Errorf("got\n%s", output)
	}
	r.record(command + " --max-failures 1")
	r.verify(core.ExitOK, "no answer for 1 row")
	r.tampered(core.ExitFailed, "out.csv", r.forge("out.csv", strings.Replace(output, "ok", "OK", 1)))
	r.tampered(core.ExitFailed, "", func(s *provenance.Statement) {
		s.Command[slices.Index(s.Command, "{text}?")] = "{text}!"
	})
}

// At this temperature, every token is about equally likely.
func TestGenerateStopsAtAndAcrossAControlToken(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.write("m.gguf", gguftest.Model(gguftest.Shape{Type: gguf.Q80, Layers: 1, Width: 64, Hidden: 64, Vocabulary: 1000}).Bytes())
	generate := func(seed int, stops ...string) []string {
		stop, _ := json.Marshal(stops) // Strings can always be encoded.
		s.in = fmt.Appendf(nil, `{"custom_id":"a","url":"/v1/completions","body":{"prompt":"a","max_tokens":1000,"temperature":100,`+
			`"logprobs":0,"seed":%d,"stop":%s}}`, seed, stop)
		s.check("generate m.gguf --local --input - --input-format jsonl", core.ExitOK, "")
		var tokens []string
		_, list, _ := strings.Cut(s.out, `"tokens":`)
		if err := json.NewDecoder(strings.NewReader(list)).Decode(&tokens); err != nil {
			t.Fatal(err)
		}
		return tokens
	}
	isWord := regexp.MustCompile(`^ ?[a-z]{2}$`).MatchString
	for seed := range 30 {
		all := generate(seed)
		at := slices.Index(all, "<s>")
		if at < 1 || at+1 == len(all) || !isWord(all[at-1]) || !isWord(all[at+1]) {
			continue
		}
		for stop, want := range map[string]int{"<s>": at + 1, all[at-1] + "<s>" + all[at+1]: at + 2, all[at-1] + all[at+1]: at + 2} {
			if got := generate(seed, stop); !slices.Equal(got, all[:want]) {
				t.Errorf("the stop string %q gives %d tokens, want %d", stop, len(got), want)
			}
		}
		return
	}
	t.Fatal("no sample has a control token between two words")
}
