package credential

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
)

func TestCredentialsAreRecognisedAsInThePythonClient(t *testing.T) {
	examples, err := os.ReadFile("../../../python/tests/credentials.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(strings.ReplaceAll(string(examples), "~", "")) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 3)
		if fields[0] == "#" {
			continue
		}
		forms := map[string]string{"a.py": "%s: str = '%s'\n", "a.json": `{"%s": "%s"}`}
		if strings.Contains(fields[1], ".") {
			forms = map[string]string{fields[1]: "%[2]s"}
		}
		for name, form := range forms {
			data := fmt.Appendf(nil, form, fields[1], fields[2])
			if got := InFile(name, data); (got != "") != (fields[0] == "secret") || strings.Contains(got, fields[2]) {
				t.Errorf("%s: got %q for a value that is %s", data, got, fields[0])
			}
		}
	}
}

func TestPasswordIsFoundInArguments(t *testing.T) {
	for line, want := range map[string]int{"--password=hunter2": 1, "--password hunter2": 1, "--password --verbose": 0} {
		var s Search
		s.Command(strings.Fields(line), nil)
		if len(s.Findings) != want {
			t.Errorf("%s: got the credentials %q, want %d", line, s.Findings, want)
		}
	}
}

func FuzzKeyIsFoundInAnyFile(f *testing.F) {
	f.Add("a.py", "password = '", "'")
	f.Add("a.bin", "\xff://", "@")
	f.Fuzz(func(t *testing.T, name, before, after string) {
		data := []byte(before + " ghp_" + strings.Repeat("a1", 18) + " " + after)
		if InFile(name, data) == "" {
			t.Errorf("found no credential in %q", data)
		}
	})
}

func TestOnlyAThoroughSearchReadsAllInput(t *testing.T) {
	for thorough, want := range map[bool]int{false: 2, true: 3} {
		s := Search{Thorough: thorough}
		s.Bulk("", make([]byte, QuickBytes), "the beginning")
		s.Bulk("", []byte("password = tiger\n"), "the end")
		err := s.Task(framing.Header{
			Env:   []string{"SHARDY_PARAM_API key=two words"},
			Files: []framing.File{{Path: "a.ini", Data: []byte("password = tiger\n")}},
		}.Append(nil))
		if err != nil || len(s.Findings) != want {
			t.Errorf("thorough %t: got %q, %v", thorough, s.Findings, err)
		}
	}
}
