package download

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/version"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// This file offers the worker archives of a release directory for download.
//
// The archives are verified once and then held in memory, so a download matches its checksum even while the directory
// is being replaced. The checksum detects damage. It does not protect a contributor from the operator.

// WorkerPath is the URL path below which the archives are served.
const WorkerPath = "/join/download/"

const (
	checksumFile    = "checksums.txt"
	maxFileBytes    = 64 << 20
	maxDownloads    = 64               // at one time
	downloadTimeout = 20 * time.Minute // enough for the slowest link that a worker may have
)

var (
	checksumLine = regexp.MustCompile(`^([0-9a-f]{64}) [ *](.+)$`)
	// archiveName admits only names that need no quoting in a shell or URL.
	archiveName = regexp.MustCompile(
		`^shardy-worker_([0-9A-Za-z.-]+)_(linux|darwin|windows)_(amd64|arm64)\.(tar\.gz|zip)$`,
	)
)

type archive struct {
	name, version        string
	system, architecture string
	sum                  string // SHA-256, in hexadecimal
	data                 []byte
}

// A WorkerRelease holds one worker archive for each of its platforms. It is safe for concurrent use.
type WorkerRelease struct {
	archives  []archive
	https     bool
	downloads chan struct{} // one element for each running download
}

// OpenWorkerRelease reads the worker archives that dir's checksums.txt lists. It fails if one is missing or damaged. https says
// that clients use TLS even if their requests arrive without it, as they do behind a proxy.
func OpenWorkerRelease(dir string, https bool) (*WorkerRelease, error) {
	list := filepath.Join(dir, checksumFile)
	text, err := readFile(list)
	if err != nil {
		return nil, err
	}
	archives, err := parseChecksums(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", list, err)
	}
	for i, a := range archives {
		data, err := readFile(filepath.Join(dir, a.name))
		if err != nil {
			return nil, err
		}
		if fmt.Sprintf("%x", sha256.Sum256(data)) != a.sum {
			return nil, fmt.Errorf("%s does not match %s: copy the release again", a.name, list)
		}
		archives[i].data = data
	}
	return &WorkerRelease{archives: archives, https: https, downloads: make(chan struct{}, maxDownloads)}, nil
}

// Version returns the version of the workers, such as v1.2.3. It returns "" if they have no common version.
func (rel *WorkerRelease) Version() string {
	first := rel.archives[0].version
	if slices.ContainsFunc(rel.archives, func(a archive) bool { return a.version != first }) {
		return ""
	}
	return version.Parse(first)
}

func readFile(name string) ([]byte, error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxFileBytes {
		return nil, fmt.Errorf("%s: want a regular file of at most %d MiB", name, maxFileBytes>>20)
	}
	return written.File(name, maxFileBytes)
}

// parseChecksums returns the worker archives in the output of sha256sum.
func parseChecksums(text string) ([]archive, error) {
	var archives []archive
	seen := map[string]bool{}
	for i, line := range strings.Split(strings.TrimSpace(text), "\n") {
		fields := checksumLine.FindStringSubmatch(strings.TrimSpace(line))
		if fields == nil {
			return nil, fmt.Errorf("line %d: want a SHA-256 hash, two spaces and a file name", i+1)
		}
		if !strings.HasPrefix(fields[2], "shardy-worker_") {
			continue
		}
		name := archiveName.FindStringSubmatch(fields[2])
		if name == nil {
			return nil, fmt.Errorf("line %d: %q is not the name of a worker archive", i+1, fields[2])
		}
		a := archive{name: name[0], version: name[1], system: name[2], architecture: name[3], sum: fields[1]}
		if seen[a.platform()] {
			return nil, fmt.Errorf("line %d: a second worker for %s; list only one release", i+1, a.platform())
		}
		seen[a.platform()] = true
		archives = append(archives, a)
	}
	if len(archives) == 0 {
		return nil, errors.New("no archive of shardy-worker is listed")
	}
	return archives, nil
}

// ServeHTTP serves an archive below [WorkerPath].
func (rel *WorkerRelease) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i := slices.IndexFunc(rel.archives, func(a archive) bool { return r.URL.Path == WorkerPath+a.name })
	if i < 0 {
		http.NotFound(w, r)
		return
	}
	select {
	case rel.downloads <- struct{}{}:
		defer func() { <-rel.downloads }()
	default:
		w.Header().Set("Retry-After", "10")
		http.Error(w, "too many downloads; try again shortly", http.StatusServiceUnavailable)
		return
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(downloadTimeout))
	a := rel.archives[i]
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "public, no-cache")
	w.Header().Set("ETag", strconv.Quote(a.sum))
	http.ServeContent(w, r, a.name, time.Time{}, bytes.NewReader(a.data))
}
