package generation

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/chat"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

const (
	testContext  = 100
	testTemplate = `{{ bos_token }}{% for m in messages %}[{{ m.role }}]{{ m.content }}{% endfor %}{{ mood }}[assistant]`

	// These are tokens of a model from package gguftest.
	beginToken     = 1
	endToken       = 2
	firstByteToken = 3
)

func newTestModel(t testing.TB) *Model {
	f := gguftest.Model(gguftest.Shape{Type: gguf.Q80, Layers: 1, Context: testContext})
	f.Metadata["tokenizer.chat_template"] = testTemplate
	m, err := NewModel("test.gguf", f.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // That cannot affect the test.
	return m
}

// A command has the input and the flags of a run. given lists the flags that count as set.
type command struct {
	file, content, given string
	options              Options
}

func (c command) read(t *testing.T, m *Model) (*Rows, error) {
	t.Helper()
	f := &submit.Request{Input: filepath.Join(t.TempDir(), c.file)}
	f.Given = func(flag string) bool { return slices.Contains(strings.Fields(c.given), flag) }
	if err := os.WriteFile(f.Input, []byte(c.content), 0o600); err != nil {
		t.Fatal(err)
	}
	c.options.TopP = 1
	if !f.IsGiven("max-tokens") {
		c.options.MaxTokens = DefaultMaxTokens
	}
	if err := c.options.Validate(f); err != nil {
		return nil, err
	}
	rows, err := Read(t.Context(), new(submit.Workspace), m, &c.options, f, Limits{CacheBytes: 1 << 30, Fuel: 2e10})
	if err == nil {
		t.Cleanup(func() { _ = rows.Close() }) // That cannot affect the test.
	}
	return rows, err
}

func (c command) requests(t *testing.T, m *Model) (*Rows, []interpreter.Request) {
	t.Helper()
	rows, err := c.read(t, m)
	if err != nil {
		t.Fatal(err)
	}
	requests, err := rows.Requests(0, len(rows.Valid))
	if err != nil {
		t.Fatal(err)
	}
	return rows, requests
}

// output returns the output for the results that answer gives.
func (c command) output(t *testing.T, m *Model, answer func(i int, r *interpreter.Request) interpreter.Result) string {
	t.Helper()
	rows, requests := c.requests(t, m)
	var out strings.Builder
	_, err := rows.Write(&out, false, func() (results []interpreter.Result, _ error) {
		for i := range requests {
			results = append(results, answer(i, &requests[i]))
		}
		return results, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// say returns a result that spells a text in byte tokens, each with the log-probability -0.5.
func say(text string, finish interpreter.Finish) interpreter.Result {
	r := interpreter.Result{Finish: finish}
	for _, b := range []byte(text) {
		r.Generated = append(r.Generated, token(firstByteToken+int32(b), -0.5))
	}
	if finish == interpreter.FinishEndToken {
		r.Generated = append(r.Generated, token(endToken, -0.5))
	}
	return r
}

func token(id int32, logProb float32) interpreter.Token {
	return interpreter.Token{Candidate: interpreter.Candidate{ID: id, LogProb: logProb}}
}

func batchFile(url string, bodies ...string) command {
	var lines []string
	for i, body := range bodies {
		lines = append(lines, fmt.Sprintf(`{"custom_id":"%d","method":"POST","url":%q,"body":{%s}}`, i, url, body))
	}
	return command{file: "in.jsonl", content: strings.Join(lines, "\n")}
}

func checkContains(t *testing.T, got string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant it to contain\n%s", got, want)
		}
	}
}

func TestSeedsDependOnContentAndRepetitionOnly(t *testing.T) {
	m := newTestModel(t)
	seeds := func(content string, seed uint64) (all []uint64) {
		c := command{file: "in.txt", content: content, options: Options{Seed: seed, Sampling: Sampling{Temperature: 1}}}
		_, requests := c.requests(t, m)
		for _, r := range requests {
			all = append(all, r.Seed)
		}
		return all
	}
	first := seeds("a\nb\na\n", 0)
	if first[0] == first[2] || slices.Max(first) >= 1e15 {
		t.Errorf("the seeds %v must differ, and have at most 15 digits", first)
	}
	if moved := seeds("c\nb\na\nd\na\n", 0); !slices.Equal([]uint64{moved[2], moved[1], moved[4]}, first) {
		t.Errorf("other rows have changed the seeds from %v to %v", first, moved)
	}
	if other := seeds("a\n", 1); other[0] == first[0] {
		t.Error("--seed has no effect")
	}
	_, requests := batchFile(completionsURL, `"prompt":["a","a"],"n":2,"seed":7`, `"prompt":"a","seed":7,"temperature":0`).requests(t, m)
	for i, want := range []uint64{7, 8, 9, 10, 0} {
		if requests[i].Seed != want {
			t.Errorf("request %d has the seed %d, want %d", i, requests[i].Seed, want)
		}
	}
}

func TestAnswersEndBeforeStopsAndStayText(t *testing.T) {
	results := []interpreter.Result{
		say("one two", interpreter.FinishStopString),
		say("=cmd()", interpreter.FinishEndToken),
		say("caf\xc3", interpreter.FinishLength),
		say("a\x00", interpreter.FinishLength),
		{Finish: interpreter.FinishOverflow},
	}
	options := Options{Format: "csv", LogProbs: true, Sampling: Sampling{Stop: []string{"wo", " two"}}}
	c := command{file: "in.txt", content: "\ufeff1\r\n2\n\xff\n3\n4\n5", options: options}
	got := c.output(t, newTestModel(t), func(i int, _ *interpreter.Request) interpreter.Result { return results[i] })
	want := "text,status,output,finish_reason,prompt_tokens,output_tokens,logprob\n" +
		"1,ok,one,stop,3,7,-3.5\n" +
		"2,ok,'=cmd(),stop,3,7,-3.5\n" +
		",failed: line 3 is not valid UTF-8: save the file as UTF-8,,,,,\n" +
		"3,ok,caf\ufffd,length,3,4,-2\n" +
		"4,ok,\"data:;base64,YQA=\",length,3,2,-1\n" +
		"5,failed: " + overflowCause + ",,,,,\n"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestStopStringMayNameAControlToken(t *testing.T) {
	m := newTestModel(t)
	text := func(s string) []interpreter.Token { return say(s, interpreter.FinishLength).Generated }
	generated := slices.Concat(text("a"), []interpreter.Token{token(beginToken, 0)}, text("b"), []interpreter.Token{token(beginToken, 0)}, text("c<s>d"), []interpreter.Token{token(endToken, 0)})
	for stop, want := range map[string]string{"<s>": "a", "b<s>": "a", "<s>c": "ab", "<s>d": "abc", ">": "abc<s", "<unk>": "abc<s>d", "bc": "a", "d</s>": "abc<s>"} {
		_, requests := command{file: "in.txt", content: "1", options: Options{Sampling: Sampling{Stop: []string{stop}}}}.requests(t, m)
		if got := m.answer(&requests[0], &interpreter.Result{Generated: generated, Finish: interpreter.FinishEndToken}); got != want {
			t.Errorf("%q: got %q, want %q", stop, got, want)
		}
	}
}

func TestTerminalReceivesNoControlCharacters(t *testing.T) {
	m := newTestModel(t)
	for _, c := range []command{
		{file: "in.txt", content: "a", options: Options{Format: "csv"}},
		batchFile(completionsURL, `"prompt":"a"`),
	} {
		rows, _ := c.requests(t, m)
		var out strings.Builder
		_, err := rows.Write(&out, true, func() ([]interpreter.Result, error) {
			return []interpreter.Result{say("\x1b[2J\x7f\u009b\xff", interpreter.FinishLength)}, nil
		})
		if err != nil || strings.ContainsFunc(out.String(), isBinary) {
			t.Errorf("got %q, %v", out.String(), err)
		}
	}
}

func TestOnlyADefaultLimitIsLowered(t *testing.T) {
	m := newTestModel(t)
	c := command{file: "in.txt", content: "1\n" + strings.Repeat("1", testContext)}
	rows, requests := c.requests(t, m)
	if rows.Count != 2 || len(requests) != 1 || requests[0].Positions() != testContext {
		t.Errorf("got %d rows with the requests %v, want only the first, up to the end of the context", rows.Count, requests)
	}
	c.given = "max-tokens"
	c.options.MaxTokens = testContext - 2
	checkContains(t, c.output(t, m, nil), "failed: the prompt has 3 tokens and the answer up to 98, but the model's context holds 100")
}

func TestFieldWithAnUnusualNameMustExist(t *testing.T) {
	c := command{file: "a.jsonl", content: `{"why?":"a"}` + "\n{}\n", given: "prompt", options: Options{Prompt: "{why?}"}}
	if rows, _ := c.requests(t, newTestModel(t)); rows.Count != 2 || len(rows.Valid) != 1 {
		t.Errorf("of %d rows, %v are valid", rows.Count, rows.Valid)
	}
	c.content = `{"id":1}` + "\n" + `{"id":2,"why?":"a"}`
	c.options.Prompt = "{id} {why?}"
	_, err := c.read(t, newTestModel(t))
	checkContains(t, fmt.Sprint(err), `has the field "why?" of the prompt, but the first object lacks it`)
	c.content = `{"id":1}` + "\n" + `{"id":2,"why":"a"}`
	c.options.Prompt = "{id} {{why}}"
	if rows, _ := c.requests(t, newTestModel(t)); len(rows.Valid) != 2 {
		t.Errorf("with doubled braces, the rows %v are valid", rows.Valid)
	}
}

func TestRowThatExceedsAJobsFuelFailsAlone(t *testing.T) {
	const line = `{"custom_id":"%d","url":"/v1/chat/completions","body":{"n":%[1]d,"messages":[{"role":"user","content":"a","type":"text"}]}}`
	m := newTestModel(t)
	rows, _ := command{file: "a.jsonl", content: fmt.Sprintf(line+"\n", 1) + fmt.Sprintf(line, 128)}.requests(t, m)
	if rows.Count != 2 || len(rows.Valid) != 1 || rows.Valid[0] != 0 {
		t.Errorf("of %d rows, %v are valid", rows.Count, rows.Valid)
	}
}

func TestChoices(t *testing.T) {
	m := newTestModel(t)
	c := command{
		file:    "in.jsonl",
		content: `{"q":"?","a":12,"b":"34","tags":[1, 2]}` + "\n\n" + `{"q":"?","a":1,"b":10}` + "\n" + `{"q":null,"a":1,"b":2}`,
		given:   "prompt choices",
		options: Options{Prompt: "Q{q}", Choices: []string{"{a}", "{b}"}},
	}
	got := c.output(t, m, func(i int, r *interpreter.Request) (result interpreter.Result) {
		scored := r.Tokens[len(r.Tokens)-r.Scored:]
		if text, want := m.decode(scored), []string{" 12", " 34"}[i]; text != want || r.MaxTokens != 0 {
			t.Errorf("request %d scores %q and generates %d tokens, want %q and none", i, text, r.MaxTokens, want)
		}
		for _, id := range scored {
			result.Scored = append(result.Scored, token(id, -1/float32(i+1)))
		}
		return result
	})
	checkContains(t, got,
		`{"q":"?","a":12,"b":"34","tags":[1,2],"status":"ok","output":"34","probability":0.8176,"logprob_{a}":-3,"logprob_{b}":-1.5}`+"\n",
		`failed: the choice \"10\" begins with all tokens of \"1\"`, `failed: the field \"q\" is missing`)
}

func TestChatPromptsHaveOneBeginToken(t *testing.T) {
	m := newTestModel(t)
	options := Options{Prompt: "{text}!", System: "S", TemplateVariables: `{"mood":"M"}`}
	for _, c := range []command{
		{file: "in.csv", content: "id,text\n1,U\n", given: "prompt system template-variables", options: options},
		batchFile(chatURL, `"chat_template_kwargs":{"mood":"M"},`+
			`"messages":[{"role":"system","content":"S"},{"role":"user","content":[{"type":"text","text":"U!"}]}]`),
	} {
		_, requests := c.requests(t, m)
		tokens := requests[0].Tokens
		if text := m.decode(tokens); tokens[0] != beginToken || tokens[1] == beginToken || text != " [system]S[user]U!M[assistant]" {
			t.Errorf("%s: got %q from %v", c.file, text, tokens)
		}
	}
}

func TestTemplateVariablesKeepTheirType(t *testing.T) {
	m := newTestModel(t)
	_, requests := batchFile(chatURL, `"chat_template_kwargs":{"mood":1.0},"messages":[{"role":"user","content":"U"}]`).requests(t, m)
	checkContains(t, m.decode(requests[0].Tokens), "U1.0[")
}

// Whether it is too slow depends on the machine, so it must not fail only its row.
func TestSlowTemplateRefusesTheRun(t *testing.T) {
	soaktest.Only(t) // It takes the template's time limit.
	m := newTestModel(t)
	m.templateSource = `{% for a in range(10000) %}{% for b in range(10000) %}{% for c in range(10000) %}{% endfor %}{% endfor %}{% endfor %}`
	c := command{file: "in.txt", content: "1\n2", options: Options{Chat: true, MaxFailures: 9}}
	if _, err := c.read(t, m); !errors.Is(err, chat.ErrTooSlow) {
		t.Errorf("got the error %v", err)
	}
}

// An evaluation sums the log-probabilities up to the last but one, and compares each with the highest of its alternatives.
func TestEchoHasOneEntryPerToken(t *testing.T) {
	c := batchFile(completionsURL, `"prompt":[[1,52,198,172]],"echo":true,"logprobs":1,"max_tokens":1,"temperature":0,"seed":1234`)
	got := c.output(t, newTestModel(t), func(_ int, r *interpreter.Request) interpreter.Result {
		result := say("", interpreter.FinishEndToken)
		for _, id := range r.Tokens[len(r.Tokens)-r.Scored:] {
			scored := token(id, -2)
			scored.Alternatives = []interpreter.Candidate{{ID: endToken, LogProb: -1}}
			result.Scored = append(result.Scored, scored)
		}
		return result
	})
	checkContains(t, got, `"text":"1é"`, `"tokens":["<s>","1","bytes:\\xc3","bytes:\\xa9","</s>"]`,
		`"token_logprobs":[null,-2,-2,-2,-0.5]`, `"top_logprobs":[null,{"1":-2,"</s>":-1},`, `"text_offset":[0,0,1,2,2]`,
		`"usage":{"prompt_tokens":4,"completion_tokens":1,"total_tokens":5}`)
}

func TestChatResponse(t *testing.T) {
	c := batchFile(chatURL, `"messages":[{"role":"user","content":"a"}],"logprobs":true,"max_completion_tokens":1,"seed":5`)
	got := c.output(t, newTestModel(t), func(int, *interpreter.Request) interpreter.Result { return say("A", interpreter.FinishLength) })
	checkContains(t, got, `"custom_id":"0"`, `"object":"chat.completion"`, `"seed":5`, `"error":null`,
		`{"index":0,"message":{"role":"assistant","content":"A"},`+
			`"logprobs":{"content":[{"token":"A","logprob":-0.5,"bytes":[65],"top_logprobs":[]}]},"finish_reason":"length"}`)
}

func TestBadRequestsFailAlone(t *testing.T) {
	m := newTestModel(t)
	const user = `"messages":[{"role":"user","content":"a"}]`
	for _, c := range []struct{ url, body, want string }{
		{completionsURL, ``, "prompt must be"},
		{completionsURL, `"prompt":[]`, "prompt must be"},
		{completionsURL, `"prompt":["a",[1]]`, "prompt must be"},
		{completionsURL, `"prompt":[1,null]`, "prompt must be"},
		{completionsURL, `"prompt":[1,500]`, "the token 500"},
		{completionsURL, `"prompt":"a","prompt":"b"`, `the field "prompt" twice`},
		{completionsURL, `"prompt":"a \ud83d"`, "half of a character"},
		{completionsURL, `"prompt":"a","temperature":"0"`, "temperature must be a number"},
		{completionsURL, `"prompt":"a","temperature":-1`, "temperature is -1"},
		{completionsURL, `"prompt":"a","top_p":0`, "top_p is 0"},
		{completionsURL, `"prompt":"a","seed":-1`, "seed must be"},
		{completionsURL, `"prompt":"a","stop":[""]`, "stop: want"},
		{completionsURL, `"prompt":"a","n":0`, "n is 0"},
		{completionsURL, `"prompt":"a","logprobs":21`, "logprobs is 21"},
		{completionsURL, `"prompt":"a","max_tokens":9223372036854775807`, "context holds 100"},
		{completionsURL, `"n":128,"logprobs":20,"max_tokens":90,"prompt":["a","b","c","d","e"]`, "divide it"},
		{chatURL, `"messages":[]`, "messages is missing"},
		{chatURL, `"messages":[{"role":"user"}]`, "the content of message 1"},
		{chatURL, user + `,"top_logprobs":2`, "requires that logprobs is true"},
		{chatURL, user + `,"max_tokens":1,"max_completion_tokens":2`, "differ"},
	} {
		good := map[string]string{completionsURL: `"prompt":"a"`, chatURL: user}[c.url] + `,"presence_penalty":0.0,"tools":null,"user":"x"`
		got := batchFile(c.url, c.body, good).output(t, m, func(int, *interpreter.Request) interpreter.Result {
			return say("A", interpreter.FinishEndToken)
		})
		var failed batchLine
		first, second, _ := strings.Cut(got, "\n")
		if json.Unmarshal([]byte(first), &failed) != nil || failed.Error == nil || failed.Response != nil {
			t.Errorf("%s: got %s, want an error", c.body, first)
			continue
		}
		checkContains(t, failed.Error.Message, c.want)
		if !strings.Contains(c.want, "twice") {
			checkContains(t, first, `"custom_id":"0"`)
		}
		checkContains(t, second, `"status_code":200`)
	}
}

func TestUnsupportedFieldsRefuseTheRun(t *testing.T) {
	m := newTestModel(t)
	for want, c := range map[string]command{
		`"/v1/embeddings"`:    batchFile("/v1/embeddings", `"input":"a"`),
		`"Temperature"`:       batchFile(completionsURL, `"prompt":"a","Temperature":0`),
		`"frequency_penalty"`: batchFile(completionsURL, `"prompt":"a","frequency_penalty":0.5`),
		`model is "y"`:        batchFile(completionsURL, `"prompt":"a","model":"x"`, `"prompt":"a","model":"y"`),
		`"echo"`:              batchFile(chatURL, `"messages":[{"role":"user","content":"a"}],"echo":true`),
		`"name"`:              batchFile(chatURL, `"messages":[{"role":"user","content":"a","name":"b"}]`),
		`role "tool"`:         batchFile(chatURL, `"messages":[{"role":"tool","content":"a"}]`),
		`"image_url"`:         batchFile(chatURL, `"messages":[{"role":"user","content":[{"type":"image_url"}]}]`),
	} {
		_, err := c.read(t, m)
		if e, ok := errors.AsType[*submit.Error](err); !ok || e.Kind != submit.Refused || !strings.Contains(e.Error(), want) {
			t.Errorf("got %v, want a refusal of %s", err, want)
		}
		c.options.MaxFailures = 1
		if rows, err := c.read(t, m); err != nil || len(rows.Valid) != rows.Count-1 {
			t.Errorf("%s does not fail alone with --max-failures 1: %v", want, err)
		}
	}
}

func TestAmbiguousInputIsRefused(t *testing.T) {
	m := newTestModel(t)
	withPrompt := func(file, content, prompt string) command {
		return command{file: file, content: content, given: "prompt", options: Options{Prompt: prompt}}
	}
	for want, c := range map[string]command{
		"has no rows":               {file: "in.txt"},
		"begins with a JSON object": {file: "in.txt", content: `{"text":"a"}`},
		"carriage returns":          {file: "in.txt", content: "a\rb\rc\r"},
		"name its column":           {file: "in.csv", content: "text\na\n"},
		"not in OpenAI's batch":     {file: "in.jsonl", content: `{"text":"a"}`},
		"does not apply to a batch": {file: "in.jsonl", given: "temperature"},
		"no effect with --choices":  {file: "in.txt", given: "choices stop"},
		`no column "txt"`:           withPrompt("in.csv", "id,text\n1,a\n", "{txt}"),
		"uses no column":            withPrompt("in.txt", "a\n", "text"),
		`has two columns "text"`:    withPrompt("in.csv", "text,text\na,b\n", "{text}"),
		`two columns "status"`:      withPrompt("in.csv", "text,status\na,b\n", "{text}"),
		"line 3":                    withPrompt("in.csv", "id,text\n1,a\n2,b,c\n", "{text}"),
	} {
		if _, err := c.read(t, m); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func FuzzBatchFile(f *testing.F) {
	f.Add(batchFile(completionsURL, `"prompt":[[1,2]],"echo":true,"logprobs":2,"stop":"a"`, `"prompt":["é",""],"n":2`).content)
	f.Add(batchFile(chatURL, `"messages":[{"role":"user","content":[{"type":"text","text":"a"}]}]`).content)
	m := newTestModel(f)
	f.Fuzz(func(t *testing.T, content string) {
		c := command{file: "in.jsonl", content: content, options: Options{MaxFailures: 100}}
		rows, err := c.read(t, m)
		if err != nil {
			return
		}
		got := c.output(t, m, func(int, *interpreter.Request) interpreter.Result { return say("\xc3", interpreter.FinishEndToken) })
		if lines := strings.Count(got, "\n"); lines != rows.Count {
			t.Errorf("got %d lines for %d rows", lines, rows.Count)
		}
	})
}
