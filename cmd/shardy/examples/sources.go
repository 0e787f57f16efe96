package examples

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// ErrCompiler reports that a program's compiler is missing or failed.
var ErrCompiler = errors.New("examples: cannot build program")

//go:embed programs
var sources embed.FS

// Source is an ordinary program that reads standard input and writes standard output. It ships as
// source code, with a sample input and the expected output.
type Source struct {
	Name  string
	About string
	Split string   // how the input is split into chunks, as for --split
	File  string   // name of the source file
	Build []string // command that builds Name.wasm; leading NAME=VALUE words set environment variables
	Or    []string // fallback if Build fails, for Rust before 1.78 or for the system's own wasi-libc
	Needs string   // tools that the build requires
}

// Sources returns the source programs in display order.
func Sources() []Source {
	return []Source{
		{
			Name: "csv2json", About: "turn a table into JSON: an ordinary program in Go", Split: "csv", File: "main.go", Needs: "Go",
			Build: []string{"GOOS=wasip1", "GOARCH=wasm", "go", "build", "-o", "csv2json.wasm", "main.go"},
		},
		{
			Name: "factor", About: "find prime factors: an ordinary program in C", Split: "lines", File: "factor.c",
			Needs: "shardy in PATH, and clang 19 (Debian: clang-19 lld-19 llvm-19 make)",
			Build: []string{"shardy", "cc", "-O2", "-o", "factor.wasm", "factor.c"},
			Or: []string{
				"clang-19", "--target=wasm32-wasi", "--sysroot=/usr", "-O2", "-Wl,--stack-first,-z,stack-size=8388608",
				"-s", "-o", "factor.wasm", "factor.c",
			},
		},
		{
			Name: "sudoku", About: "solve sudokus: an ordinary program in Rust", Split: "lines", File: "sudoku.rs",
			Needs: "Rust with its target wasm32-wasip1 (Debian 12: rustc libstd-rust-dev-wasm32 lld-14)",
			Build: []string{"rustc", "--target", "wasm32-wasip1", "-O", "-o", "sudoku.wasm", "sudoku.rs"},
			Or:    []string{"/usr/bin/rustc", "--target", "wasm32-wasi", "-O", "-C", "linker=wasm-ld-14", "-o", "sudoku.wasm", "sudoku.rs"},
		},
	}
}

// Files returns the program's source, sample input and expected output, by file name.
func (s Source) Files() (map[string][]byte, error) {
	entries, err := sources.ReadDir("programs/" + s.Name)
	files := map[string][]byte{}
	for _, e := range entries {
		if files[e.Name()], err = sources.ReadFile("programs/" + s.Name + "/" + e.Name()); err != nil {
			break
		}
	}
	return files, err
}

// InOut returns the file names of the sample input and the expected output.
func (s Source) InOut() (input, output string) {
	if s.Split == "csv" {
		return "input.csv", "output.jsonl"
	}
	return "input.txt", "output.txt"
}

// Compile builds the program in dir, which must contain its files, and returns the module.
func (s Source) Compile(ctx context.Context, dir string) ([]byte, error) {
	err := s.build(ctx, dir, s.Build)
	if err != nil && s.Or != nil && s.build(ctx, dir, s.Or) == nil {
		err = nil
	}
	if err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(dir, s.Name+".wasm"))
}

func (s Source) build(ctx context.Context, dir string, command []string) error {
	variables := os.Environ()
	for strings.Contains(command[0], "=") {
		variables, command = append(variables, command[0]), command[1:]
	}
	if _, err := exec.LookPath(command[0]); err != nil {
		return fmt.Errorf("%w: %s needs %s", ErrCompiler, s.Name, s.Needs)
	}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Env = dir, variables
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s needs %s: %w: %.1000s", ErrCompiler, s.Name, s.Needs, err, text)
	}
	return nil
}
