package submit

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/submit/split"
)

func (in Input) splitPipe(mode string, size uint64) (Chunks, error) {
	if mode == "" {
		return in.splitPipeBytes(size)
	}
	return in.splitPipeText(size, split.Options{MaxChunk: MaxInput, CSV: mode == "csv"})
}

// splitAsPipe splits text as if it came from a pipe.
func splitAsPipe(text string, mode string, size uint64) (chunks [][]byte, err error) {
	half := len(text) / 2
	in := Input{Data: []byte(text[:half]), rest: iotest.HalfReader(strings.NewReader(text[half:]))}
	p, err := in.splitPipe(mode, size)
	if err != nil {
		return nil, err
	}
	for n, read := range p.all() {
		data, err := read()
		if err != nil {
			return nil, err
		}
		if len(data) != n {
			return nil, errors.New("the size of a chunk differs from the size that was announced")
		}
		chunks = append(chunks, data)
	}
	return chunks, nil
}

// TestPipesAreSplitLikeFiles checks that a pipe yields the same chunks as a file with the same
// content.
func TestPipesAreSplitLikeFiles(t *testing.T) {
	soaktest.SkipShort(t)
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOfN(rapid.SampledFrom([]string{"a", "bc", "\n", "\r\n", "\r", "\"", ",", "\ufeff"}), 2, 60).Draw(t, "text"), "")
		size := rapid.Uint64Range(1, 20).Draw(t, "size")
		how := rapid.SampledFrom([]string{"", "lines", "csv"}).Draw(t, "how")
		var want [][]byte
		var failed error
		if how == "" {
			want = slices.Collect(slices.Chunk([]byte(text), int(size)))
		} else {
			want, failed = splitBothWays(t, dir, text, size, how == "csv")
		}
		got, err := splitAsPipe(text, how, size)
		if (err != nil) != (failed != nil) || !slices.EqualFunc(got, want, bytes.Equal) {
			t.Fatalf("%q as a pipe gives %q, %v; as a file %q, %v", text, got, err, want, failed)
		}
	})
}

// TestBrokenPipe checks that a read error is reported and not mistaken for the end of the input.
func TestBrokenPipe(t *testing.T) {
	for _, how := range []string{"", "lines"} {
		in := Input{Data: []byte("one\ntwo\n"), rest: iotest.ErrReader(io.ErrClosedPipe)}
		p, err := in.splitPipe(how, 4)
		if err != nil {
			t.Fatal(err)
		}
		var last error
		for _, read := range p.all() {
			_, last = read()
		}
		if !errors.Is(last, io.ErrClosedPipe) {
			t.Errorf("--split %q: %v", how, last)
		}
	}
}

// TestModifiedFileIsDetected checks that reading a chunk fails if the file was modified after it
// was split.
func TestModifiedFileIsDetected(t *testing.T) {
	file := t.TempDir() + "/input"
	if err := os.WriteFile(file, []byte("one\ntwo\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	in, err := openInput((&Workspace{}), file)
	if err != nil {
		t.Fatal(err)
	}
	p, err := in.CutText(4, split.Options{MaxChunk: MaxInput})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Chunk(1); err != nil {
		t.Error(err)
	}
	for _, text := range []string{"one\nsix\n", "one\n", "one\ntwo\nthree\n"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Chunk(1); err == nil || !strings.Contains(err.Error(), "changed while it was being read") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
