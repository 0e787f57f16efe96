package pythonjob

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/written"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file reads the directory of a built runtime, and registers it with an orchestrator.
// cmd/python-runtime/build.sh writes such a directory, and docs/reference/python.md describes it.

// maxManifestBytes limits the size of a manifest.
const maxManifestBytes = 1 << 20

// ManifestFile is the name of the file that describes a runtime's directory.
const ManifestFile = "runtime.json"

// ErrNotBuilt is returned for a directory that has no runtime.
var ErrNotBuilt = errors.New("no runtime has been built there")

// DefaultDir returns the directory in which the runtime of a name is built by default. It is below $SHARDY_RUNTIMES, or
// else below shardy/runtimes in $XDG_CACHE_HOME or ~/.cache, on every system.
func DefaultDir(name string) (string, error) {
	if dir := os.Getenv("SHARDY_RUNTIMES"); dir != "" {
		return filepath.Join(dir, name), nil
	}
	cache := os.Getenv("XDG_CACHE_HOME")
	if cache == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("%w: set SHARDY_RUNTIMES", err)
		}
		cache = filepath.Join(home, ".cache")
	}
	return filepath.Join(cache, "shardy", "runtimes", name), nil
}

// FindBuilt returns the directory of the runtime with a name. One below root takes precedence over one that a package has
// installed. If neither exists, Find returns the former.
func FindBuilt(root, name string) string {
	for _, dir := range searched(root) {
		if _, err := os.Stat(filepath.Join(dir, name, ManifestFile)); err == nil {
			return filepath.Join(dir, name)
		}
	}
	return filepath.Join(root, name)
}

// searched returns root and the directory of a package's runtimes, which is share/shardy beside the binary's directory.
func searched(root string) []string {
	self, err := executable()
	if err != nil {
		return []string{root}
	}
	return []string{root, filepath.Join(filepath.Dir(self), "..", "share", "shardy")}
}

// executable is a variable so that tests can choose the place of the binary.
var executable = os.Executable

// Remedy says how to obtain the Python runtime with a name as dir.
func Remedy(name, dir string) string {
	command := "cmd/python-runtime/build.sh "
	if name != "python" {
		command += "--runtime " + safetext.QuoteShell(name) + " "
	}
	return fmt.Sprintf("in Shardy's repository, run `%s%s`, or unpack a release's shardy-runtime archive in %s",
		command, safetext.QuoteShell(dir), filepath.Dir(dir))
}

// manifest is the content of ManifestFile.
type manifest struct {
	Name      string   `json:"name"`
	Version   string   `json:"version"`
	Protocol  uint32   `json:"protocol"`
	Program   string   `json:"program"` // a file in the directory
	Data      []string `json:"data"`    // files in the directory, which the program finds below /data
	MemoryMiB uint32   `json:"memory_mib"`
	Fuel      uint64   `json:"fuel"`
	Provides  []string `json:"provides"`
}

func parseManifest(data []byte) (m manifest, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(&m); err != nil {
		return m, err
	}
	if d.More() {
		return m, errors.New("more text follows the object")
	}
	for _, name := range append([]string{m.Program}, m.Data...) {
		if !fs.ValidPath(name) || name == "." {
			return m, fmt.Errorf("%q: want the name of a file in this directory", name)
		}
	}
	return m, nil
}

// A Built runtime is the content of a runtime's directory.
type Built struct {
	manifest
	program  []byte
	settings link.Settings
	shared   []byte // the contents of the data files, in order
}

func readManifest(dir string) (manifest, error) {
	file := filepath.Join(dir, ManifestFile)
	text, err := written.File(file, maxManifestBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return manifest{}, fmt.Errorf("%s: %w", dir, ErrNotBuilt)
	} else if err != nil {
		return manifest{}, err
	}
	m, err := parseManifest(text)
	if err != nil {
		return manifest{}, fmt.Errorf("%s: %w", file, err)
	}
	return m, nil
}

// describe returns the runtime without its module and shared data.
func (m manifest) describe() *eventv1.Runtime {
	return &eventv1.Runtime{
		Name:        m.Name,
		Version:     m.Version,
		Protocol:    m.Protocol,
		MemoryBytes: uint64(m.MemoryMiB) << 20,
		FuelLimit:   m.Fuel,
		Provides:    m.Provides,
	}
}

// ReadBuilt reads the runtime in a directory.
func ReadBuilt(dir string) (*Built, error) {
	m, err := readManifest(dir)
	if err != nil {
		return nil, err
	}
	b := &Built{manifest: m}
	b.program, err = readFile(dir, b.Program, link.MaxRuntime)
	if err != nil {
		return nil, err
	}
	b.settings.Memory = uint64(b.MemoryMiB) << 20
	for _, name := range b.Data {
		data, err := readFile(dir, name, int64(job.MaxSharedBytes)-int64(len(b.shared)))
		if err != nil {
			return nil, err
		}
		b.shared = append(b.shared, data...)
		b.settings.Files = append(b.settings.Files, link.File{Name: name, Shared: uint32(len(data))})
	}
	return b, nil
}

func readFile(dir, name string, limit int64) ([]byte, error) {
	file := filepath.Join(dir, filepath.FromSlash(name))
	if info, err := os.Stat(file); err == nil && (!info.Mode().IsRegular() || info.Size() > limit) {
		return nil, fmt.Errorf("%s is not a regular file of at most %d bytes", file, limit)
	}
	return written.File(file, limit)
}
