package single

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// buildCells compiles testdata/cells. It does not optimise, because clang might then remove the functions' names.
func buildCells(t *testing.T, flags ...string) string {
	t.Helper()
	soaktest.Need(t, soaktest.WASICompiler())
	out := filepath.Join(t.TempDir(), "cells")
	build := exec.CommandContext(t.Context(), "clang-19", append(flags, "-o", out, "testdata/cells/cells.c")...)
	if text, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return out
}

// TestFaultsAreFoundLocally follows a user who compares a program with its native build, and repeats failed chunks.
func TestFaultsAreFoundLocally(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(2)
	atoms := s.WriteFile("atoms", []byte("500"+strings.Repeat(" ", 2<<20))) // large enough to become shared data
	program := []string{
		buildCells(t, "--target=wasm32-wasi", "--sysroot=/usr"),
		"--data", "atoms=" + atoms, "--arg", "atoms", "--chunk-env", "--output-files", "--memory", "32",
	}
	expect := func(code int, args []string, texts ...string) string {
		t.Helper()
		r := s.Shardy(args...)
		if r.Code != code {
			t.Fatalf("%q: exit code %d, want %d: %s", args, r.Code, code, r.ErrOut)
		}
		wantText(t, r.ErrOut, texts...)
		return r.ErrOut
	}
	command := func(name, input string, flags ...string) []string {
		return slices.Concat(strings.Fields(name), program, []string{"--input", s.WriteFile("in", []byte(input))}, flags)
	}

	native := buildCells(t)
	expect(0, command("wasm run", "5", "--compare", native), "the same result")
	expect(1, command("wasm run", "1", "--compare", native), `"result", at line 1`, "705032704", "5000000000", "32 bits")
	expect(2, command("wasm run", "1", "--compare", native+"-missing"), "--compare")
	expect(1, command("wasm run", "-1", "--run-timeout", "50ms"), "--run-timeout")

	const printed = "| chunk 1 has 500 atoms"
	for _, c := range []struct{ input, cause, function string }{
		{input: "5\n0\n", cause: "integer divide by zero", function: "  atoms_per_cell\n"},
		{input: "5\n-1\n", cause: "fuel limit 7000000 used up", function: "  search\n"},
	} {
		report := expect(1, command("run", c.input, "--split", "lines=1", "--fuel", "7e6", "-o", t.TempDir()), printed)
		advice := regexp.MustCompile(`on this machine: shardy (.* --job (\w+))`).FindStringSubmatch(report)
		if advice == nil {
			t.Fatalf("no command repeats the chunk: %s", report)
		}
		words := strings.Fields(strings.ReplaceAll(advice[1], "'", ""))
		if local := expect(1, words, printed, c.cause, c.function); strings.Contains(local, "other settings") {
			t.Errorf("the command gives another module: %s", local)
		}
		expect(1, append(words, "--env", "A=b"), "other settings")
		expect(1, []string{"wasm", "run", "--job", advice[2]}, printed, c.cause)
	}
}
