package submit

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/events/manifest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// splitWith returns the origins and the contents of the chunks of an input.
func splitWith(t *testing.T, f Request, stdin string) (origins, chunks []string) {
	t.Helper()
	p, err := splitInput(&Workspace{In: strings.NewReader(stdin)}, &f, func(Input) (uint8, error) { return 0, nil })
	if err != nil {
		t.Fatal(err)
	}
	for _, read := range p.all() {
		origins = append(origins, p.origin(len(origins)))
		data, err := read()
		if err != nil {
			t.Fatal(err)
		}
		chunks = append(chunks, string(data))
	}
	return origins, chunks
}

func writeFile(t *testing.T, name, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestOrigins(t *testing.T) {
	for _, c := range []struct{ split, text, want string }{
		{"lines=2", "a\nb\n\nd\ne", "lines 1-2|lines 3-4|line 5"},
		{"lines=1e3", "a\rb\r", "lines 1-2"},
		{"csv=1", "\nsep=,\na,b\n1,\"x\ny\"\n2,z\n", "lines 4-5|line 6"},
		{"csv", "a,b\n", "line 1"},
		{"bytes=2", "abcde", "bytes 0-1|bytes 2-3|byte 4"},
		{"", "abc", "bytes 0-2"},
	} {
		if got, _ := splitWith(t, Request{Input: "-", Split: c.split}, c.text); strings.Join(got, "|") != c.want {
			t.Errorf("--split %s of %q on stdin: got %q, want %s", c.split, c.text, got, c.want)
		}
		want := "in.txt " + strings.ReplaceAll(c.want, "|", "|in.txt ")
		if got, _ := splitWith(t, Request{Input: writeFile(t, "in.txt", c.text), Split: c.split}, ""); strings.Join(got, "|") != want {
			t.Errorf("--split %s of %q: got %q, want %s", c.split, c.text, got, want)
		}
	}
}

func TestOriginsArePrintableAndShort(t *testing.T) {
	p := Chunks{Names: []string{"deep/a b.png", "gr\xfcn\n\x1b[2J\t\u0085", strings.Repeat("é", 300) + "/a.png", strings.Repeat("\x01", 255)}}
	for i := range p.Names {
		if got := p.origin(i); got == "" || len(got) > manifest.MaxOrigin || !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) {
			t.Errorf("%q has the origin %q", p.Names[i], got)
		}
	}
	if p.origin(0) != "deep/a b.png" || !strings.HasSuffix(p.origin(2), "é/a.png") {
		t.Errorf("got %q and %q", p.origin(0), p.origin(2))
	}
}

// TestLargeInputIsCutAlikeFromAnySource uses an input that is too large to be read from a pipe at once.
func TestLargeInputIsCutAlikeFromAnySource(t *testing.T) {
	soaktest.SkipShort(t)
	var text, packed bytes.Buffer
	for i := 0; text.Len() <= MaxInput+readAhead; i++ {
		fmt.Fprintf(&text, "%d,%s\n", i, strings.Repeat("x", 100))
	}
	w, err := gzip.NewWriterLevel(&packed, gzip.BestSpeed)
	if err == nil {
		_, err = w.Write(text.Bytes())
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	plain, compressed := writeFile(t, "in", text.String()), writeFile(t, "in", packed.String())
	for _, mode := range []string{"lines", "csv", "lines=50000"} {
		wantOrigins, want := splitWith(t, Request{Input: plain, Split: mode}, "")
		if origins, got := splitWith(t, Request{Input: compressed, Split: mode}, ""); !slices.Equal(got, want) || !slices.Equal(origins, wantOrigins) {
			t.Errorf("--split %s: gzip gives %q, but the file %q", mode, origins, wantOrigins)
		}
	}
	wantOrigins, _ := splitWith(t, Request{Input: plain, Split: "bytes=5000000"}, "")
	if got, _ := splitWith(t, Request{Input: "-", Split: "bytes=5000000"}, text.String()); "in "+strings.Join(got, "in ") != strings.Join(wantOrigins, "") {
		t.Errorf("a pipe gives %q, but the file %q", got, wantOrigins)
	}
}
