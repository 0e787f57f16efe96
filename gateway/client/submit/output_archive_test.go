package submit

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func archiveOf(t testing.TB, headers ...*tar.Header) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func newArchiveWriter(t *testing.T) *dirWriter {
	dir := t.TempDir()
	return &dirWriter{ws: new(Workspace), dir: dir, archives: &taskDirs{Dir: dir}}
}

func TestBadArchiveLeavesEarlierOutput(t *testing.T) {
	w := newArchiveWriter(t)
	if err := writeArchive(t, w, archiveOf(t, &tar.Header{Name: "old"})); err != nil {
		t.Fatal(err)
	}
	for name, archive := range map[string][]byte{
		"text":           []byte("plain text"),
		"a parent":       archiveOf(t, &tar.Header{Name: "../../escaped"}),
		"an absolute":    archiveOf(t, &tar.Header{Name: filepath.Join(w.dir, "escaped")}),
		"a link":         archiveOf(t, &tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: ".."}),
		"one name twice": archiveOf(t, &tar.Header{Name: "a"}, &tar.Header{Name: "./a"}),
	} {
		err := writeArchive(t, w, archive)
		top, _ := filepath.Glob(filepath.Join(w.dir, "*")) // The output and the directory of records.
		below, _ := filepath.Glob(filepath.Join(w.dir, "0", "*"))
		if err == nil || len(top) != 2 || len(below) != 1 || filepath.Base(below[0]) != "old" {
			t.Errorf("%s: error %v, files %q and %q", name, err, top, below)
		}
	}
}

func TestArchiveDoesNotReplaceAnInput(t *testing.T) {
	w := newArchiveWriter(t)
	input := filepath.Join(w.dir, "0", "input")
	if err := writeArchive(t, w, archiveOf(t, &tar.Header{Name: "input"})); err != nil {
		t.Fatal(err)
	}
	if err := w.ws.DeclareInput(input); err != nil {
		t.Fatal(err)
	}
	err := writeArchive(t, w, archiveOf(t, &tar.Header{Name: "new"}))
	if _, statErr := os.Stat(input); err == nil || statErr != nil {
		t.Errorf("writing: %v; the input: %v", err, statErr)
	}
}

func TestOriginsOutsideTheDirectoryAreRefused(t *testing.T) {
	for _, origin := range []string{"", ".", "a/..", "../a", "/a", escapeOrigin("a\nb")} {
		if name, err := (&dirWriter{byOrigin: true}).name(nil, origin, 0); err == nil {
			t.Errorf("the origin %q gives the name %q", origin, name)
		}
	}
}

func writeArchive(t *testing.T, w *dirWriter, archive []byte) error {
	r := &operatorv1.ChunkResult{Origin: "task", Data: archive, Output: &eventv1.BlobRef{Size: uint64(len(archive))}}
	return w.writeResult(t.Context(), "0", r)
}
