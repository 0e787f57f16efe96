package pythonjob

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/operator"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Provider registers the runtimes that [FindBuilt] locates when a client first asks for them, and again
// after they were rebuilt. It implements operator.RuntimeProvider, and is safe for concurrent use.
type Provider struct {
	Sandbox sandbox.Config // for snapshots
	Logger  *slog.Logger

	running sync.WaitGroup
	mu      sync.Mutex
	latest  map[string]*registration // by name; guarded by mu, like the fields of its values
}

// A registration is one attempt to register a runtime.
type registration struct {
	manifest fs.FileInfo // identifies the build
	done     bool
	err      error
}

// Provide starts the registration of a runtime that has been built, or reports how that has ended.
func (p *Provider) Provide(ctx context.Context, api *operator.API, name string) error {
	dir, manifest := findBuild(name)
	if manifest == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r := p.latest[name]; {
	case r != nil && !r.done:
	case r == nil || !os.SameFile(r.manifest, manifest) || !r.manifest.ModTime().Equal(manifest.ModTime()):
		p.start(ctx, api, name, dir, manifest)
	case r.err != nil:
		delete(p.latest, name) // The cause may pass, so the next call tries again.
		return fmt.Errorf("%w: %w", operator.ErrRuntimeUnusable, r.err)
	default:
		return nil
	}
	return operator.ErrRuntimePreparing
}

// Offered returns the runtimes that have been built. Provide reports the error of one that cannot be read.
func (p *Provider) Offered() (offered []*eventv1.Runtime) {
	root, err := DefaultDir("")
	if err != nil {
		return nil
	}
	for _, parent := range searched(root) {
		entries, _ := os.ReadDir(parent) // Without the directory, nothing has been built.
		for _, entry := range entries {
			dir := filepath.Join(parent, entry.Name())
			m, err := readManifest(dir)
			if err == nil && m.Name == entry.Name() && dir == FindBuilt(root, m.Name) {
				offered = append(offered, m.describe())
			}
		}
	}
	return offered
}

// findBuild returns the directory and the manifest of a built runtime. The manifest is nil if there is none.
func findBuild(name string) (string, fs.FileInfo) {
	root, err := DefaultDir("")
	if err != nil || !filepath.IsLocal(name) || filepath.Base(name) != name { // The name comes from a client.
		return "", nil
	}
	dir := FindBuilt(root, name)
	manifest, _ := os.Stat(filepath.Join(dir, ManifestFile))
	return dir, manifest
}

// start registers a runtime in the background. The caller holds p.mu.
func (p *Provider) start(ctx context.Context, api API, name, dir string, manifest fs.FileInfo) {
	r := &registration{manifest: manifest}
	if p.latest == nil {
		p.latest = map[string]*registration{}
	}
	p.latest[name] = r
	p.Logger.Info("registering a runtime", "directory", dir)
	p.running.Go(func() {
		b, err := ReadBuilt(dir)
		if err == nil && b.Name != name {
			err = fmt.Errorf("%s holds the runtime %q", dir, b.Name)
		}
		if err == nil {
			_, err = b.Register(ctx, api, p.Sandbox)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		r.done, r.err = true, err
	})
}

// Wait waits for the registrations in progress, which end when the API is closed.
func (p *Provider) Wait() { p.running.Wait() }
