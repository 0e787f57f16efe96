package submit

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
)

// bindEcho binds a test program to the given options.
func bindEcho(t *testing.T, p *ProgramOptions) []byte {
	t.Helper()
	program, err := os.ReadFile("../../../actors/workload/wasm/link/testdata/echo.wasm")
	if err != nil {
		t.Fatal(err)
	}
	bound, err := BindProgram(new(Workspace), "echo.wasm", program, p)
	if err != nil {
		t.Fatal(err)
	}
	return bound
}

// The files of a large directory are packed into few blobs, in the order in which the program
// expects them.
func TestLargeDataDirectoryIsShared(t *testing.T) {
	dir, single := t.TempDir(), filepath.Join(t.TempDir(), "single")
	want := map[string][]byte{"one": bytes.Repeat([]byte("1"), maxEmbeddedFile+1)}
	err := errors.Join(os.Mkdir(filepath.Join(dir, "sub"), 0o700), os.WriteFile(single, want["one"], 0o600))
	for i := range 100 {
		name, content := fmt.Sprint("sub/", i), bytes.Repeat([]byte{byte(i)}, i*4000)
		want["tree/"+name] = content
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	p := &ProgramOptions{Data: []string{"one=" + single, "tree=" + dir}}
	bound := bindEcho(t, p)
	if sizes := []int{maxEmbeddedFile + 1, PartBytes, 4950*4000 - PartBytes}; !slices.Equal(p.SharedData.Sizes, sizes) {
		t.Fatalf("the parts have %v bytes, want %v", p.SharedData.Sizes, sizes)
	}
	var shared []byte
	for part, err := range SharedData(&p.SharedData).Load(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		shared = append(shared, part...)
	}
	_, s, err := link.Unbind(bound)
	if err != nil || len(s.Files) != len(want) {
		t.Fatalf("got %d files and error %v, want %d files", len(s.Files), err, len(want))
	}
	for _, f := range s.Files {
		if !bytes.Equal(shared[:f.Shared], want[f.Name]) {
			t.Errorf("%s has the wrong content", f.Name)
		}
		shared = shared[f.Shared:]
	}
}

func TestIgnoredSettingsAreRefused(t *testing.T) {
	for flag, p := range map[string]*ProgramOptions{
		"--ok-status":    {OKStatuses: []uint{1}},
		"--chunk-env":    {ChunkEnv: true},
		"--output-files": {OutputFiles: true},
	} {
		bound := bindEcho(t, p)
		if err := CheckRewriter("echo.wasm", bound, 5); err == nil || !strings.Contains(err.Error(), "ignores "+flag) {
			t.Errorf("%s under version 5: %v", flag, err)
		}
		if err := CheckRewriter("echo.wasm", bound, 6); err != nil {
			t.Errorf("%s under version 6: %v", flag, err)
		}
	}
	bound := bindEcho(t, &ProgramOptions{Args: []string{"x"}, Lenient: true})
	if _, s, _ := link.Unbind(bound); !s.Lenient || CheckRewriter("echo.wasm", bound, 5) != nil {
		t.Error("an earlier release must receive --lenient, and its module must be accepted")
	}
}

func TestUncompiledFilesGetABuildCommand(t *testing.T) {
	for _, c := range []struct{ file, content, want string }{
		{"src/my count.rs", "", " -o 'my count.wasm' 'src/my count.rs'`"},
		{"a", "\x7fELF libstdc++", "`shardy c++ -O2 -o a.wasm a.cpp` or `shardy build make`"},
		{"a.go", "", "GOOS=wasip1 GOARCH=wasm go build -o a.wasm a.go"},
		{"a.rs", "", "rustc --target wasm32-wasip1 -O -o a.wasm a.rs"},
		{"tool", "#!/bin/sh", "--data tool=tool --arg /data/tool"},
		{"a.wasm", "\x7fELF \xff Go buildinf:", "(ELF), but a job must be WebAssembly: build its source with `GOOS=wasip1"},
		{"a", "\xcf\xfa\xed\xfe RUST_BACKTRACE", "(Mach-O), but a job must be WebAssembly: build its source with `rustc"},
		{"a.exe", "MZ..PE\x00\x00", "(PE), but a job must be WebAssembly: build its source for WASI preview 1"},
	} {
		if err := refuseUncompiled(c.file, []byte(c.content)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.file, err, c.want)
		}
	}
	if err := refuseUncompiled("misnamed.rs", []byte("\x00asm")); err != nil {
		t.Errorf("a module was refused because of its name: %v", err)
	}
}
