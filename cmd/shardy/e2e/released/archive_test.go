package released

import (
	"archive/tar"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// localPath matches the paths that would reveal the machine on which an archive was made.
var localPath = regexp.MustCompile(`/(tmp|home|root|Users)/[\w./-]+`)

// unpack extracts an archive of testdata into a new directory. It also returns a site that keeps the stored policy.
func unpack(t *testing.T, archive string) (s *site.Site, dir string) {
	t.Helper()
	soaktest.SkipShort(t)
	dir = t.TempDir() // It is created first, so that it is removed after the site's processes have ended.
	s = site.New(t, site.QuickPolicy())
	s.Flags = nil
	file, err := os.Open(filepath.Join("testdata", archive+".tar.zst"))
	s.Must(err)
	defer file.Close()
	z, err := zstd.NewReader(file)
	s.Must(err)
	defer z.Close()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return s, dir
		}
		s.Must(err)
		if !filepath.IsLocal(h.Name) || h.Linkname != "" {
			t.Fatalf("the entry %s is a link, or outside the target directory", h.Name)
		}
		name := filepath.Join(dir, h.Name)
		if h.FileInfo().IsDir() {
			s.Must(os.MkdirAll(name, 0o700))
			continue
		}
		data, err := io.ReadAll(r)
		s.Must(err)
		if path := localPath.Find(data); path != nil {
			t.Errorf("%s records the path %s", h.Name, path)
		}
		s.Must(os.MkdirAll(filepath.Dir(name), 0o700))
		s.Must(os.WriteFile(name, data, 0o600))
	}
}
