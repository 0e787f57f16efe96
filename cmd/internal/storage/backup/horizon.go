package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
)

// Reads tracks the runs that are reading from one orchestrator, so that its horizon does not overtake them. The zero value
// is ready for use, and a nil pointer tracks nothing. It is safe for concurrent use.
type Reads struct {
	mu          sync.Mutex
	first, last time.Time       // of the current sequence of reads
	needed      events.Position // the lowest position in that sequence
}

const (
	// readTimeout is the pause after which a run counts as dead.
	readTimeout = 2 * time.Minute
	// maxReading limits how long runs that never finish can keep the horizon waiting.
	maxReading = 6 * time.Hour

	noPosition = events.Position(math.MaxUint64)
)

// note records a read by a run that needs the records from a position on.
func (r *Reads) note(needed events.Position) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if now.Sub(r.last) > readTimeout {
		r.first = now
		r.needed = noPosition
	}
	r.last = now
	r.needed = min(r.needed, needed)
}

// Finish records that a run has completed its backup. Any other run is noticed again with its next page.
func (r *Reads) Finish() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = time.Time{}
}

// Needed is a value for horizon.Policy.Needed.
func (r *Reads) Needed() events.Position {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.last) > readTimeout || time.Since(r.first) > maxReading {
		return noPosition
	}
	return r.needed
}

// A survey is what Schedule.Held remembers of the destination, so that most calls only list it.
type survey struct {
	files     listing // as of the previous call
	catalogue catalogue
	intact    map[string]bool // the objects that were read since the latest backup was found
}

// Held returns the number of the log's leaves before which events may be dropped, because the destination has them.
//
// It trusts no record of a backup, but examines the destination. The latest complete backup must belong to this log, and
// the files with its events must be intact. Like a run, Held reads those that are new or have changed, and the next ones
// in the rotation. The last decision of the backup is not counted, because the next run finds its place by it.
//
// On a ledger, the same applies to the copy of the chain. Dropped work counts as paid, so a restore that lacks the blocks
// with its payments could neither show nor repeat them.
//
// Missing content does not matter. A drop removes none, and only concerns work whose content was erased.
func (s *Schedule) Held(ctx context.Context) (_ uint64, err error) {
	s.surveying.Lock()
	defer s.surveying.Unlock()
	a, err := openArchive(ctx, s.cfg.Destination)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, a.Close()) }()
	if s.outdated.Swap(false) {
		s.survey = survey{}
	}
	latest, err := s.survey.check(ctx, a)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", a.name, err)
	}
	id, err := storage.Identity(ctx, s.cfg.Log)
	if err != nil {
		return 0, err
	}
	_, _, found, err := Reader{Log: s.cfg.Log}.locateAll(ctx, latest.Series.recordsAfter(latest.Last).After)
	if err != nil {
		return 0, err
	}
	if !found || id != a.header.Deployment {
		return 0, refuse("the log lacks the last event of backup %d in %s", latest.Number, a.name)
	}
	return uint64(max(0, latest.Tree.Size-spanOf(latest.Last))), nil
}

// check returns the destination's latest backup, if the files with its events and its chain are intact.
func (s *survey) check(ctx context.Context, a *archive) (*manifest, error) {
	found, err := a.listAll(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.readManifests(ctx, a, found); err != nil {
		return nil, err
	}
	latest := s.catalogue.backup(0)
	if latest == nil {
		return nil, a.noBackup(0)
	}
	history, err := s.catalogue.history(latest)
	if err != nil {
		return nil, err
	}
	planned, _ := planCheck(s.catalogue.needed(history), found, latest.Complete.Checked, defaultLimits.checkBytes)
	blocks, err := s.catalogue.requiredChain(latest)
	if err != nil {
		return nil, err
	}
	required := map[object]bool{}
	for _, o := range append(s.catalogue.eventObjects(history), blocks...) {
		required[o] = true
	}
	for _, o := range planned {
		if !required[o] || s.intact[o.Name] && sameEntry(found[o.Name], s.files[o.Name]) {
			continue
		}
		delete(s.intact, o.Name)
		if _, err := a.readObject(ctx, o); err != nil {
			return nil, err
		}
		s.intact[o.Name] = true
	}
	s.files = found
	return latest, nil
}

// requiredChain returns the objects without which the latest backup would lack blocks of its deployment's ledger, or an
// error if it is known to lack some.
func (c catalogue) requiredChain(latest *manifest) (all []object, _ error) {
	if !latest.Complete.Ledger {
		return nil, nil
	}
	p := c.chain()
	if latest.Complete.ChainFailed || p.restorable() < p.Height {
		return nil, refuse("backup %d lacks blocks of the ledger's chain; `shardy backup now` tries again, and shows the cause", latest.Number)
	}
	for _, o := range p.Objects {
		if o.essential() {
			all = append(all, o.object)
		}
	}
	return all, nil
}

// readManifests reads the catalogue again, unless the listing shows the same manifests.
func (s *survey) readManifests(ctx context.Context, a *archive, found listing) error {
	last := int64(len(s.catalogue.manifests))
	_, changed := found[manifestName(last+1)]
	for number := int64(1); number <= last && !changed; number++ {
		changed = !sameEntry(found[manifestName(number)], s.files[manifestName(number)])
	}
	if !changed && last > 0 {
		return nil
	}
	*s = survey{}
	c, err := a.readAll(ctx)
	if err == nil {
		*s = survey{files: found, catalogue: c, intact: map[string]bool{}}
	}
	return err
}

func sameEntry(a, b blobs.Entry) bool {
	return a.Name == b.Name && a.Size == b.Size && a.Modified.Equal(b.Modified)
}
