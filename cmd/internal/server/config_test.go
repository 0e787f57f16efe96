package server

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const edited = `{"tokens": "/t", "data-dir": "/d", "domain": "a.example", "operator-name": "A",
	"public": false, "price-most": 18446744073709551615}`

func TestMergeKeepsOtherSettings(t *testing.T) {
	c, err := merge([]byte(edited), map[string]any{"operator-name": `R&D "2"`})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"public": false`, `18446744073709551615`, `"a.example"`, `"R&D \"2\""`} {
		if !strings.Contains(string(c.after), want) {
			t.Errorf("the file lacks %s:\n%s", want, c.after)
		}
	}
}

func TestTokenFileElsewhereIsLeftAlone(t *testing.T) {
	c := Config{TokenFile: filepath.Join(t.TempDir(), "tokens.json")}
	create := func() error { return os.WriteFile(c.TokenFile, nil, 0o600) }
	if err := c.PrepareTokens(create); err == nil || !strings.Contains(err.Error(), "shardy token create") {
		t.Errorf("a missing file gives the error %v", err)
	}
	if err := create(); err != nil {
		t.Fatal(err)
	}
	before, _ := os.Stat(c.TokenFile)
	err := c.PrepareTokens(create)
	after, _ := os.Stat(c.TokenFile)
	if err != nil || after.Mode() != before.Mode() {
		t.Errorf("the mode was %s and is %s (error: %v)", before.Mode(), after.Mode(), err)
	}
}

func FuzzMergeIsRepeatable(f *testing.F) {
	f.Add([]byte(edited))
	f.Add([]byte(`{"domain": 1}`))
	f.Fuzz(func(t *testing.T, file []byte) {
		first, err := merge(file, nil)
		if err != nil {
			return
		}
		second, err := merge(first.after, nil)
		if err != nil || !bytes.Equal(first.after, second.after) {
			t.Errorf("a repetition changes or refuses %s (error: %v)", first.after, err)
		}
	})
}

func TestHistoryIsDroppedOnlyWithABackupOrByChoice(t *testing.T) {
	const file = `{"domain": "a.example", "operator-name": "A", "tokens": "t", "data-dir": "d"}`
	for _, c := range []struct {
		changes  map[string]any
		accepted bool
	}{
		{map[string]any{"keep-history": "7d"}, false},
		{map[string]any{"discard-history": true}, false},
		{map[string]any{"keep-history": "7d", "discard-history": true}, true},
		{map[string]any{"keep-history": "7d", "backup-to": "/mnt/backups"}, true},
	} {
		if _, err := merge([]byte(file), c.changes); (err == nil) != c.accepted {
			t.Errorf("%v: %v", c.changes, err)
		}
	}
}
