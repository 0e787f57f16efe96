package core

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/agent"
)

// TestReleasedPolicyFileStillParses checks that a policy file that a released "policy show" printed
// remains valid. Any new policy field must therefore be optional.
func TestReleasedPolicyFileStillParses(t *testing.T) {
	data, err := os.ReadFile("testdata/policy.json")
	if err != nil {
		t.Fatal(err)
	}
	released := policy.Default()
	released.MaxInputBytes = 16 << 20
	released.MaxOutputBytes = 16 << 20
	if p, err := ParsePolicy(data); err != nil || !proto.Equal(p, released) {
		t.Fatalf("%v, %v", p, err)
	}
	var whole map[string]any
	if err := json.Unmarshal(data, &whole); err != nil {
		t.Fatal(err)
	}
	tried := 0
	var without func(fields map[string]any, above string)
	without = func(fields map[string]any, above string) {
		for name, value := range fields {
			if inner, ok := value.(map[string]any); ok {
				without(inner, above+name+".")
			}
			delete(fields, name)
			part, err := json.Marshal(whole)
			if err != nil {
				t.Fatal(err)
			}
			_, err = ParsePolicy(part)
			if may := slices.Contains([]string{"version", "no_worker_patience_ms", "output_limit", "max_wrong_per_million", "value", "in_turn", "known_alone", "allowance", "span", "caution", "look_back", "gpu_mops"}, name); may != (err == nil) || !may && !strings.Contains(err.Error(), " "+above+name+" ") {
				t.Errorf("without %s%s: %v", above, name, err)
			}
			fields[name] = value
			tried++
		}
	}
	without(whole, "")
	if tried != 48 {
		t.Errorf("removed %d fields, want 48", tried)
	}
}

func TestNumberFlags(t *testing.T) {
	for text, want := range map[string]string{
		"--n=0512": "512", "--n=0x10": "16", "--n=1_000": "1000", "--n=-7": "-7", "--u=010": "10",
		"--n=2e9": "2000000000", "--n=1.5E+9": "1500000000", "--n=010e1": "100", "--n=0x1e3": "483", "--n=9.007199254740993e15": "9007199254740993",
		"--n=1.55e1": "want a whole number", "--n=1e-1": "want a whole number", "--n=1e999999999": "want a whole number", "--u=1e10": "out of range",
		"--f=0.5": "0.5", "--f=1e3": "1000", "--d=90s": "1m30s", "--d=0": "0s",
		"--n=100,000": `invalid argument "100,000" for "--n" flag: cannot be read: 100,000: thousands separators are not allowed; write 100000`,
		"--n=1.000":   "write 1000", "--n=many": "want a whole number", "--n=": "want a whole number", "--u=-1": "want a whole number",
		"--u=99999999999": "out of range", "--f=5.000": "write 5 or 5000", "--f=0,5": "write 0.5", "--f=half": "want a number",
		"--d=30": "want a duration with a unit", "--d=7d": "want a duration with a unit",
	} {
		c := &cobra.Command{Use: "try"}
		c.Flags().Int("n", 0, "")
		c.Flags().Uint32("u", 0, "")
		c.Flags().Float64("f", 0, "")
		c.Flags().Duration("d", 0, "")
		cmdline.ReadNumbers(c)
		err := c.ParseFlags([]string{text})
		if err != nil {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %s", text, err, want)
			}
			continue
		}
		if got := c.Flags().Lookup(text[2:3]).Value.String(); got != want {
			t.Errorf("%s is %s, want %s", text, got, want)
		}
	}
}

// TestKeyFileSurvivesTextEditors checks that a worker's key file still loads after an editor has
// changed its encoding, line endings or case.
func TestKeyFileSurvivesTextEditors(t *testing.T) {
	name := filepath.Join(t.TempDir(), "worker.key")
	key, err := agent.LoadKey(name)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	line := strings.TrimSpace(string(text))
	wide := "\xff\xfe" + strings.Join(strings.Split(line+"\r\n", ""), "\x00") + "\x00"
	for _, saved := range []string{"\ufeff" + line, line + "\r\n\r\n", wide, strings.ToUpper(line)} {
		if err := os.WriteFile(name, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := agent.LoadKey(name); err != nil || !got.Equal(key) {
			t.Errorf("agent.LoadKey of %q: %v", saved, err)
		}
		if got, err := LoadSigner(name); err != nil || !got.Equal(key) {
			t.Errorf("LoadSigner of %q: %v", saved, err)
		}
	}
}
