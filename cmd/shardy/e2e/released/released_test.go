package released

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	_ "embed"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// releasedArchive is the data directory of an orchestrator that ran with two workers. Five of its
// jobs are dead letters.
//
//go:embed testdata/dead-letters.tgz
var releasedArchive []byte

const wantDeadLetters = 5

// unpack extracts releasedArchive into the directory to, which creates the subdirectory "data".
func unpack(t *testing.T, to string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	z, err := gzip.NewReader(bytes.NewReader(releasedArchive))
	must(err)
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		must(err)
		if !filepath.IsLocal(h.Name) {
			t.Fatalf("archive entry %s is outside the target directory", h.Name)
		}
		name := filepath.Join(to, h.Name)
		if h.FileInfo().IsDir() {
			must(os.MkdirAll(name, 0o700))
			continue
		}
		data, err := io.ReadAll(r)
		must(err)
		must(os.MkdirAll(filepath.Dir(name), 0o700))
		must(os.WriteFile(name, data, 0o600))
	}
}

// TestReleasedDataDirOpens runs replay, verify and fsck on a released data directory, then serves
// it and lists its dead letters.
func TestReleasedDataDirOpens(t *testing.T) {
	soaktest.SkipShort(t)
	s := site.New(t, site.QuickPolicy())
	unpack(t, filepath.Dir(s.Dir))
	for _, args := range [][]string{{"audit", "replay"}, {"audit", "verify"}, {"log", "fsck"}} {
		s.MustRun(append(args, "--data-dir", s.Dir)...)
	}
	s.Start()
	var list struct {
		DeadLetters []struct{ ID string } `json:"dead_letters"`
	}
	s.Poll("the dead letters are listed", func() bool {
		s.RunJSON(0, "dlq", "list").JSON(t, &list)
		return len(list.DeadLetters) == wantDeadLetters
	})
	for _, l := range list.DeadLetters {
		s.CheckState("dead_lettered", "job", "describe", l.ID)
	}
	s.Stop()
	s.CheckLog()
}
