package submit

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/submit/split"
)

func TestSplitBytes(t *testing.T) {
	for _, c := range []struct {
		input string
		size  uint64
		want  string
	}{
		{"abcdef", 2, "ab|cd|ef"}, {"abcde", 2, "ab|cd|e"}, {"abc", 0, "abc"}, {"abc", 100, "abc"}, {"a", 1, "a"},
	} {
		p, err := Input{Data: []byte(c.input), Size: int64(len(c.input))}.splitBytes(c.size)
		var parts []string
		for i := range p.Count() {
			part, _ := p.Chunk(i)
			parts = append(parts, string(part))
		}
		if got := strings.Join(parts, "|"); err != nil || got != c.want {
			t.Errorf("%q by %d: %q, %v", c.input, c.size, got, err)
		}
	}
	for _, size := range []uint64{0, 1, MaxInput + 1} {
		if _, err := (Input{}).splitBytes(size); kindOf(err) != Invalid {
			t.Errorf("empty input, chunk size %d: %v", size, err)
		}
	}
	if _, err := (Input{Size: MaxChunks + 1}).splitBytes(1); kindOf(err) != Invalid {
		t.Errorf("too many chunks: %v", err)
	}
}

// splitBothWays splits text once from memory and once from a file, and checks that the chunks are
// the same.
func splitBothWays(t interface {
	Helper()
	Fatalf(string, ...any)
}, dir, text string, size uint64, table bool,
) (chunks [][]byte, err error) {
	t.Helper()
	file := filepath.Join(dir, "input")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatalf("%v", err)
	}
	onDisk, err := openInput((&Workspace{}), file)
	if err != nil {
		t.Fatalf("%v", err)
	}
	for _, in := range []Input{{Data: []byte(text), Size: int64(len(text))}, onDisk} {
		p, failed := in.CutText(size, split.Options{MaxChunk: MaxInput, CSV: table})
		if failed != nil {
			return nil, failed
		}
		before := chunks
		chunks = nil
		for i := range p.Count() {
			chunk, err := p.Chunk(i)
			if err != nil || len(chunk) != p.Size(i) {
				t.Fatalf("chunk %d has %d bytes, want %d: %v", i, len(chunk), p.Size(i), err)
			}
			chunks = append(chunks, chunk)
		}
		if before != nil && !slices.EqualFunc(chunks, before, bytes.Equal) {
			t.Fatalf("the file was split into %q, but the same text in memory into %q", chunks, before)
		}
	}
	return chunks, nil
}

func TestSplitText(t *testing.T) {
	for _, c := range []struct {
		what, input string
		size        uint64
		table       bool
		want        []string
	}{
		{"lines", "one\ntwo\nthree\n", 7, false, []string{"one\n", "two\n", "three\n"}},
		{"an input that fits is one chunk", "one\ntwo\nthree\n", 14, false, []string{"one\ntwo\nthree\n"}},
		{"no last newline", "one\ntwo", 4, false, []string{"one\n", "two"}},
		{"byte order mark and CRLF", "\ufeffone\r\ntwo\r\n", 5, false, []string{"one\r\n", "two\r\n"}},
		{"a long line is a chunk", "one\ntwenty-three\n\nfour\n", 6, false, []string{"one\n", "twenty-three\n", "\nfour\n"}},
		{"empty lines", "\n\n\n", 1, false, []string{"\n", "\n", "\n"}},
		{"default size", "one\ntwo\n", 0, false, []string{"one\ntwo\n"}},
		{"header", "\ufeffa,b\r\n1,2\r\n3,4", 1, true, []string{"a,b\r\n1,2\r\n", "a,b\r\n3,4"}},
		{"quoted lines", "a,b\n\"1\n2\",3\n4,\"5\"\"\n6\"\n", 1, true, []string{"a,b\n\"1\n2\",3\n", "a,b\n4,\"5\"\"\n6\"\n"}},
		{"header alone", "a,b", 1, true, []string{"a,b"}},
	} {
		got, err := splitBothWays(t, t.TempDir(), c.input, c.size, c.table)
		var text []string
		for _, chunk := range got {
			text = append(text, string(chunk))
		}
		if err != nil || !slices.Equal(text, c.want) {
			t.Errorf("%s: %q, %v", c.what, text, err)
		}
	}
}

func TestSplitTextRejectsBadInput(t *testing.T) {
	soaktest.SkipShort(t)
	long := strings.Repeat("x", MaxInput+1)
	for _, c := range []struct {
		input, want string
		table       bool
	}{
		{"", "empty", false},
		{"\ufeff", "empty", false},
		{"\xff\xfea\x00", "UTF-16", false},
		{"one\n" + long, "line 2 exceeds the maximum chunk size", false},
		{"a,b\n1,2\n\"" + long, "line 3 exceeds the maximum chunk size of 16.0 MiB: is a quote left open?", true},
		{strings.Repeat("\n", MaxChunks+1), "1,000,000", false},
	} {
		if _, err := splitBothWays(t, t.TempDir(), c.input, 1, c.table); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.20q: %v, want %q", c.input, err, c.want)
		}
	}
}

// TestSplitTextLosesNothing checks that the chunks of any text concatenate to that text, end at
// line boundaries, and exceed the chunk size only if they consist of one line.
func TestSplitTextLosesNothing(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		input := []byte(strings.Join(rapid.SliceOfN(rapid.SampledFrom([]string{"a", "bc", "\n", "\r\n", "\"", ","}), 1, 60).Draw(t, "text"), ""))
		size := rapid.Uint64Range(1, 20).Draw(t, "size")
		chunks, err := splitBothWays(t, dir, string(input), size, false)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(slices.Concat(chunks...), input) {
			t.Fatalf("%q became %q", input, chunks)
		}
		for i, c := range chunks {
			if i < len(chunks)-1 && c[len(c)-1] != '\n' || uint64(len(c)) > size && bytes.IndexByte(c, '\n') < len(c)-1 && i < len(chunks)-1 {
				t.Fatalf("chunk %d is %q of %q", i, c, input)
			}
		}
	})
}

// TestUnreadableFileIsReportedBeforeUpload checks that splitting a directory fails if one of its
// files is unreadable.
func TestUnreadableFileIsReportedBeforeUpload(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root can read every file")
	}
	dir := t.TempDir()
	for name, mode := range map[string]os.FileMode{"a": 0o600, "b": 0, "c": 0o600} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("x"), mode); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := splitDir((&Workspace{}), dir, false); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), filepath.Join(dir, "b")) {
		t.Errorf("%v", err)
	}
}
