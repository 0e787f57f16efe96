package toolchain

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// givenTime is the modification time of the data files, by which collect tells whether the build has written to one.
var givenTime = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// A directory resembles the root of a job's file system.
type directory struct {
	path  string
	work  string          // the working directory, relative to path: "" or a name that ends in a slash
	given map[string]bool // the names of the data files
}

// fill creates the directory. It holds copies, so the build cannot change the user's data files through it.
func (d directory) fill(ctx context.Context, s link.Settings, shared *sandbox.Shared) error {
	names := []string{"tmp", d.work}
	if s.OutputFiles {
		names = append(names, "out")
	}
	for _, name := range names {
		if err := os.MkdirAll(filepath.Join(d.path, name), 0o700); err != nil {
			return err
		}
	}
	rest, err := readShared(ctx, shared)
	if err != nil {
		return err
	}
	for _, f := range s.Files {
		if int(f.Shared) > len(rest) {
			return fmt.Errorf("the content of the data file %q is missing", f.Name)
		}
		if f.Shared > 0 {
			f.Data = rest[:f.Shared]
			rest = rest[f.Shared:]
		}
		err := d.give("data/"+f.Name, f.Data)
		top, _, nested := strings.Cut(f.Name, "/")
		if err == nil && (d.work != "" || !link.IsReserved(top) || top == "data" && nested && !d.given[f.Name]) {
			err = d.give(d.work+f.Name, f.Data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func readShared(ctx context.Context, shared *sandbox.Shared) ([]byte, error) {
	if shared == nil {
		return nil, nil
	}
	all := make([]byte, 0, shared.Size)
	for part, err := range shared.Load(ctx) {
		if err != nil {
			return nil, err
		}
		all = append(all, part...)
	}
	return all, nil
}

func (d directory) give(name string, content []byte) error {
	local, err := filepath.Localize(name)
	if err != nil {
		return fmt.Errorf("data file %q: %w", name, err)
	}
	path := filepath.Join(d.path, local)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		return err
	}
	d.given[name] = true
	return os.Chtimes(path, givenTime, givenTime)
}

// collect adds the files that a job would return to outputs. Together they may have limit bytes.
func (d directory) collect(outputs map[string][]byte, limit int) error {
	files := os.DirFS(d.path)
	return fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || strings.HasPrefix(name, "tmp/") {
			return err
		}
		info, err := entry.Info()
		if err != nil || d.given[name] && info.ModTime().Equal(givenTime) {
			return err
		}
		if info.Size() > int64(limit) {
			return errTooLarge
		}
		limit -= int(info.Size())
		member, inOut := strings.CutPrefix(name, "out/")
		if !inOut {
			member = strings.TrimPrefix(name, d.work)
		}
		if len(outputs[member]) > 0 {
			return fmt.Errorf("the native build has two outputs named %q", member)
		}
		outputs[member], err = fs.ReadFile(files, name)
		return err
	})
}
