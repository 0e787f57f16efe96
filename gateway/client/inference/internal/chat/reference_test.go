package chat

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

var moreTemplates = flag.String("templates", "", "compare the templates that match this `pattern` with Jinja2 as well")

// A referenceCase is an element of the input of testdata/render.py.
type referenceCase struct {
	Source    string
	Messages  []Message
	Variables Variables
}

// realTemplates returns the files of the models' own templates. Those of Llama and Qwen come with the library.
func realTemplates(t *testing.T) (files []string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "github.com/ardanlabs/jinja").Output()
	if err != nil {
		t.Fatal(err)
	}
	directory := filepath.Join(strings.TrimSpace(string(out)), "testdata", "templates")
	for _, pattern := range []string{filepath.Join(directory, "Llama*"), filepath.Join(directory, "Qwen*"), *moreTemplates} {
		matches, err := filepath.Glob(pattern)
		if err != nil || pattern != "" && matches == nil {
			t.Fatalf("no template matches %s: %v", pattern, err)
		}
		files = append(files, matches...)
	}
	return files
}

// conversationsFor combines a template with usual and unusual conversations.
func conversationsFor(source string) (cases []referenceCase) {
	contents := []string{"Hello", "", " \n\u00a0é 🦙 'a' \"b\" \\n {{ x }}\r\n", "<think>\nhm\n</think>\n\nYes.", "<tool_response>1</tool_response>"}
	orders := []string{"user", "system user", "user assistant user", "system user assistant", "user user system", "user assistant tool tool"}
	settings := []Variables{nil, {"enable_thinking": []byte("false")}, {"enable_thinking": []byte("true"), "date_string": []byte(`"1 May 2025"`)}}
	for first := range contents {
		for _, order := range orders {
			var messages []Message
			for i, role := range strings.Fields(order) {
				messages = append(messages, Message{Role: role, Content: contents[(first+i)%len(contents)]})
			}
			for _, variables := range settings {
				cases = append(cases, referenceCase{Source: source, Messages: messages, Variables: variables})
			}
		}
	}
	return cases
}

func compareWithJinja2(t *testing.T, cases []referenceCase) {
	t.Helper()
	input, err := json.Marshal(cases)
	if err != nil {
		t.Fatal(err)
	}
	python := exec.CommandContext(t.Context(), "python3", "testdata/render.py")
	python.Stdin = bytes.NewReader(input)
	python.Stderr = t.Output()
	output, err := python.Output()
	if err != nil {
		t.Fatal(err)
	}
	var prompts []*string
	if err := json.Unmarshal(output, &prompts); err != nil {
		t.Fatal(err)
	}
	template := mustCompile(t, cases[0].Source)
	for i, c := range cases {
		got, err := template.Render(t.Context(), c.Messages, c.Variables)
		switch want := prompts[i]; {
		case want == nil && err == nil:
			t.Fatalf("%q with %v: got %q, but Jinja2 fails", c.Messages, c.Variables, got)
		case want != nil && (err != nil || got != *want):
			t.Fatalf("%q with %v: got %q and the error %v, want %q", c.Messages, c.Variables, got, err, *want)
		}
	}
}

func TestPromptsEqualJinja2(t *testing.T) {
	soaktest.SkipShort(t)
	if err := exec.CommandContext(t.Context(), "python3", "-c", "import jinja2").Run(); err != nil {
		t.Skip("Python's jinja2 is not installed")
	}
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			compareWithJinja2(t, []referenceCase{{Source: e.source, Messages: exampleMessages, Variables: e.variables}})
		})
	}
	for _, file := range realTemplates(t) {
		t.Run(filepath.Base(file), func(t *testing.T) {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			compareWithJinja2(t, conversationsFor(string(source)))
		})
	}
}
