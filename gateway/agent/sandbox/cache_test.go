package sandbox

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// Compiled code is reused by the next child, and a corrupt cache file does not make the module
// fail.
func TestCacheKeepsCompiledCode(t *testing.T) {
	soaktest.SkipShort(t)
	dir := t.TempDir()
	code := metered(t, echo)
	run := func() {
		t.Helper()
		s := open(t, Config{CacheDir: dir})
		name := load(t, s, code)
		if r, err := s.Run(t.Context(), Task{Module: name, Input: []byte("x"), FuelLimit: 1e6}); err != nil || string(r.Output) != "x" {
			t.Fatalf("%+v, %v", r, err)
		}
	}
	run()
	kept := cached(t, dir)
	if len(kept) != 1 {
		t.Fatalf("cache files are %q, want one", kept)
	}
	before, err := os.Stat(kept[0])
	if err != nil {
		t.Fatal(err)
	}
	run()
	if after, err := os.Stat(kept[0]); err != nil || !os.SameFile(before, after) {
		t.Errorf("the module was compiled again (error: %v)", err)
	}
	b, err := os.ReadFile(kept[0])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(kept[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
	run()
	if repaired, err := os.ReadFile(kept[0]); err != nil || bytes.Equal(repaired, b) {
		t.Errorf("the corrupt file was not replaced (error: %v)", err)
	}
}

// A child that has seen another module may have been taken over, so its code is never stored. A
// large module still reaches the cache, through a new child.
func TestCacheTakesCodeOnlyFromNewChild(t *testing.T) {
	dir := t.TempDir()
	s := open(t, Config{CacheDir: dir})
	entry := func(module []byte) string { return s.cfg.entryPath(wasm.Name(module), module) }
	first := metered(t, echo)
	load(t, s, first)
	pid := s.child.cmd.Process.Pid
	load(t, s, metered(t, spin))
	if got := cached(t, dir); len(got) != 1 || got[0] != entry(first) {
		t.Fatalf("cache files are %q, want only that of the child's first module", got)
	}

	large := echo
	large.bodies = slices.Repeat([][]byte{bytes.Repeat([]byte{0x10, 2}, 20)}, 1500) // Each makes 20 calls.
	code := metered(t, large)
	name := load(t, s, code)
	stored, err := os.ReadFile(entry(code))
	if err != nil || len(code) < minSeparateCompile || len(stored) <= entryPart {
		t.Fatalf("a module of %d bytes has an entry of %d, want several parts (error: %v)", len(code), len(stored), err)
	}
	if r, err := s.Run(t.Context(), Task{Module: name, Input: []byte("x"), FuelLimit: 1e6}); err != nil || string(r.Output) != "x" {
		t.Fatalf("%+v, %v", r, err)
	}
	if s.child.cmd.Process.Pid != pid {
		t.Error("the child was replaced, and lost its modules")
	}

	// An intact entry of another module is not run. A used child cannot replace it, so it is removed.
	s = open(t, Config{CacheDir: dir})
	load(t, s, metered(t, spin))
	if err := os.Rename(entry(metered(t, spin)), entry(first)); err != nil {
		t.Fatal(err)
	}
	checkUsable(t, s)
	if _, err := os.Stat(entry(first)); err == nil {
		t.Error("the wrong entry is still in the cache")
	}
}

func cached(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, testEngine+"-*", "*"))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestCacheIsTrimmed(t *testing.T) {
	dir := t.TempDir()
	engine := filepath.Join(dir, "wazero-v1")
	if err := os.MkdirAll(engine, 0o700); err != nil {
		t.Fatal(err)
	}
	old, young, compiled, foreign := filepath.Join(dir, strings.Repeat("a", 64)), filepath.Join(dir, strings.Repeat("b", 64)),
		filepath.Join(engine, strings.Repeat("c", 64)), filepath.Join(dir, "letter.txt")
	for i, name := range []string{foreign, old, compiled, young} {
		if err := os.WriteFile(name, make([]byte, 100), 0o600); err != nil {
			t.Fatal(err)
		}
		at := time.Unix(int64(1000+i), 0)
		if err := os.Chtimes(name, at, at); err != nil {
			t.Fatal(err)
		}
	}
	TrimCache(dir, 200)
	for name, want := range map[string]bool{old: false, young: true, compiled: true, foreign: true} {
		if _, err := os.Stat(name); (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
