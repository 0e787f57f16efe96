package operators

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

func knownKeys(t *testing.T) KnownKeys { return KnownKeys(filepath.Join(t.TempDir(), "keys")) }

// presentAfterRestart starts a worker with the named operators, of which only the first is reachable. It checks that
// the error for that operator's key contains want, or that there is none if want is empty.
func presentAfterRestart(t *testing.T, file KnownKeys, list []*Operator, key byte, want string) {
	t.Helper()
	keys := newKeyTable(t.Context(), file, slog.New(slog.DiscardHandler))
	keys.update(list, nil, false)
	err := keys.check(list[0], public(key))
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s presents the key %c: got %v, want %q", list[0], key, err, want)
	}
}

func TestKeysAreRememberedAcrossRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := knownKeys(t)
		presentAfterRestart(t, file, named("b"), 'b', "")
		presentAfterRestart(t, file, named("ab"), 'b', "presents the same key")
		presentAfterRestart(t, file, named("ab"), 'a', "")
		presentAfterRestart(t, file, named("ac"), 'c', "key has changed")

		// A stated key replaces a remembered one, and so does the first key after the operator was left.
		stated := named("ab")
		stated[0].Key = public('d')
		presentAfterRestart(t, file, stated, 'd', "")
		presentAfterRestart(t, file, named("ab"), 'd', "")
		if err := file.Forget(endpoint('a')); err != nil {
			t.Fatal(err)
		}
		presentAfterRestart(t, file, named("ab"), 'a', "")

		// An operator can move to another address.
		presentAfterRestart(t, file, named("ea"), 'b', "")
	})
}

func TestDamagedKeyFileAdmitsOnlyASingleOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := knownKeys(t)
		if err := os.WriteFile(string(file), []byte("\nabc https://b.example\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		presentAfterRestart(t, file, named("ab"), 'b', "keys: line 2")
		presentAfterRestart(t, file, named("a"), 'a', "")
	})
}

func FuzzKnownKeys(f *testing.F) {
	f.Add(strings.Repeat("aB", 32) + " https://a.example\thttp://b\r\n\n")
	f.Fuzz(func(t *testing.T, text string) {
		known, _ := parseKnownKeys(text)
		again, err := parseKnownKeys(string(formatKnownKeys(known)))
		if err != nil || !slices.EqualFunc(known, again, (*Operator).equal) {
			t.Errorf("%v was read back as %v, %v", known, again, err)
		}
	})
}
