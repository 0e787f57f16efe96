package reload

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/operator"
)

func add(name string) func([]operator.Token) ([]operator.Token, error) {
	return func(all []operator.Token) ([]operator.Token, error) {
		return append(all, operator.Token{Name: name, SHA256: operator.HashToken(name), Role: operator.Admin}), nil
	}
}

func TestConcurrentEditsLoseNoToken(t *testing.T) {
	name := filepath.Join(t.TempDir(), "tokens.json")
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			if err := EditTokens(t.Context(), name, add(strconv.Itoa(i))); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if all, err := ReadTokens(name); len(all) != 4 {
		t.Errorf("%d tokens, want 4: %v", len(all), err)
	}
}

func TestFailedEditLeavesNoTrace(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "tokens.json")
	if err := os.WriteFile(name, []byte(`[{"Name": `), 0o600); err != nil {
		t.Fatal(err)
	}
	err := EditTokens(t.Context(), name, add("root"))
	entries, _ := os.ReadDir(dir)
	data, _ := os.ReadFile(name)
	if _, invalid := errors.AsType[*InvalidTokensError](err); !invalid || len(entries) != 1 || string(data) != `[{"Name": ` {
		t.Errorf("%v; the directory has %v, and the file %q", err, entries, data)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`[{"Name": "ci", "SHA256": "00", "Role": "client", "Tenants": ["lab"], "Expires": "2030-01-31T18:00:00Z"}]`))
	f.Add([]byte(" []"))
	f.Fuzz(func(t *testing.T, data []byte) {
		tokens, err := parse(data)
		if err != nil {
			return
		}
		text, err := format(tokens)
		if err != nil {
			t.Fatal(err)
		}
		again, err := parse(text)
		if err != nil || len(again) == 0 || len(again) != len(tokens) || byName(again)[tokens[0].Name] != byName(tokens)[tokens[0].Name] {
			t.Errorf("%v became %v: %v", tokens, again, err)
		}
	})
}
