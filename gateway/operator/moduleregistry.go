package operator

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxStoredModules is the number of modules that are cached as being in the store.
const maxStoredModules = 1024

// A moduleRegistry knows which modules are admitted, and whether the store still has them.
type moduleRegistry struct {
	*moduleIndex
	blobs     Blobs
	catalogue Catalogue
	clustered bool
	content   *contentStore
	legacy    *legacyModules

	largeStates func(context.Context) bool // see Deps.LargeStates; may be nil

	storedModules *lru.Cache[[32]byte, uint64] // the generation in which each was last found in the store
}

func newModuleRegistry(c *components) *moduleRegistry {
	return &moduleRegistry{
		moduleIndex:   newModuleIndex(),
		blobs:         c.deps.Blobs,
		catalogue:     c.deps.Catalogue,
		clustered:     c.deps.Cluster != nil,
		content:       c.content,
		storedModules: newLRU[[32]byte, uint64](maxStoredModules),
		legacy:        newLegacyModules(c.content),
		largeStates:   c.deps.LargeStates,
	}
}

// moduleIndex holds the records of all admitted modules, by name. Entries are never removed or modified.
type moduleIndex struct {
	mu     sync.RWMutex
	byName map[[32]byte]*eventv1.ModuleAdmitted
}

func newModuleIndex() *moduleIndex {
	return &moduleIndex{byName: map[[32]byte]*eventv1.ModuleAdmitted{}}
}

func (x *moduleIndex) admitted(name []byte) bool { return x.find(name) != nil }

// find returns the record of a module, or nil.
func (x *moduleIndex) find(name []byte) *eventv1.ModuleAdmitted {
	if len(name) != 32 {
		return nil
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.byName[[32]byte(name)]
}

// add adds a record. Different originals can have the same rewritten form, and then one with a source is kept.
func (x *moduleIndex) add(m *eventv1.ModuleAdmitted) {
	if len(m.Name) != 32 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byName[[32]byte(m.Name)].GetSource() == nil {
		x.byName[[32]byte(m.Name)] = m
	}
}

// LargestModuleMemory returns the memory in bytes of the largest admitted module.
func (a *API) LargestModuleMemory() (bytes uint64) {
	x := a.shared.modules
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, m := range x.byName {
		bytes = max(bytes, m.MemoryBytes)
	}
	return bytes
}

// load adds all modules that the catalogue lists.
func (x *moduleIndex) load(ctx context.Context, list Catalogue) error {
	page := readmodel.Page{Limit: maxPage}
	for {
		rows, next, err := list.Modules(ctx, page)
		if err != nil {
			return err
		}
		for _, m := range rows {
			x.add(m)
		}
		if next == "" {
			return nil
		}
		page.After = next
	}
}

// moduleStored reports whether the bytes of an admitted module, or of its source, are still in the store.
func (mr *moduleRegistry) moduleStored(ctx context.Context, name []byte) (bool, error) {
	if checked, _ := mr.storedModules.Get([32]byte(name)); checked == mr.content.generation() {
		return true, nil
	}
	return mr.lookUpInStore(ctx, name)
}

// lookUpInStore is like moduleStored, but always looks in the store, because content can also be lost or damaged.
func (mr *moduleRegistry) lookUpInStore(ctx context.Context, name []byte) (bool, error) {
	generation := mr.content.generation()
	_, err := mr.content.renew(ctx, [32]byte(name))
	if errors.Is(err, blobs.ErrNotFound) {
		return false, nil
	}
	if err == nil {
		mr.storedModules.Add([32]byte(name), generation)
	}
	return err == nil, err
}

// admissionStands reports whether a module can be used without a new admission: its content is still in the store, and
// it is not outdated.
func (mr *moduleRegistry) admissionStands(ctx context.Context, m *eventv1.ModuleAdmitted) (bool, error) {
	if stored, err := mr.lookUpInStore(ctx, m.Name); !stored {
		return false, err
	}
	outdated, err := mr.legacy.isOutdated(ctx, m)
	switch {
	case outdated || isLost(err):
		return false, nil
	case err != nil || m.Source == nil:
		return err == nil, err
	}
	return mr.lookUpInStore(ctx, m.Source.Sha256)
}

// moduleErased reports whether a deletion has removed a module. It does not wait for one that is in progress.
func (mr *moduleRegistry) moduleErased(ctx context.Context, name []byte) bool {
	if mr.content.generation() == 0 || len(name) != 32 {
		return false
	}
	content, _, err := mr.blobs.Open(ctx, [32]byte(name))
	if err == nil {
		content.Close()
	}
	return errors.Is(err, blobs.ErrNotFound)
}

// catchUp looks for a module that another member may just have admitted.
func (mr *moduleRegistry) catchUp(ctx context.Context, name []byte) error {
	if !mr.clustered || mr.admitted(name) {
		return nil
	}
	return mr.load(ctx, mr.catalogue)
}

// checkModule refuses a module that is not admitted, or that the tenant may not use.
func (mr *moduleRegistry) checkModule(ctx context.Context, tenant string, name []byte) error {
	if err := mr.content.checkOwner(ctx, tenant, name, errModule); err != nil {
		return err
	}
	if err := mr.catchUp(ctx, name); err != nil {
		return err
	}
	if !mr.admitted(name) {
		return errModule
	}
	if stored, err := mr.moduleStored(ctx, name); !stored {
		return cmp.Or(err, errModule)
	}
	return nil
}

// checkForNewWork is like checkModule, and also refuses an old program that only accepted work may keep.
func (mr *moduleRegistry) checkForNewWork(ctx context.Context, tenant string, name []byte) error {
	if err := mr.checkModule(ctx, tenant, name); err != nil {
		return err
	}
	return mr.legacy.checkStack(ctx, mr.find(name))
}

// contentOf returns the blobs that a spec refers to. Some may be nil.
func (mr *moduleRegistry) contentOf(spec *eventv1.JobSpec) []*eventv1.BlobRef {
	return slices.Concat(spec.Shared, moduleContent(mr.find(spec.Module)), []*eventv1.BlobRef{
		spec.Input, spec.Proof.GetVerificationKey(),
	})
}
