package backup

import (
	"context"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// limits bound the memory of a run, and the work that an interruption wastes.
type limits struct {
	objectBytes  int   // a list of events or blobs is written when it has this size
	groupBlobs   int   // an index is written when it has this many hashes
	commitBytes  int64 // a manifest is written when it has this much content
	recentBlobs  int   // the hashes that are remembered, so that their blobs are not stored again
	recentCommit int64 // the manifests from which those hashes are read
	checkBytes   int64 // a run reads this much of the objects that have not changed
}

var defaultLimits = limits{
	objectBytes: 16 << 20, groupBlobs: 1 << 17, commitBytes: 256 << 20, recentBlobs: 1 << 19, recentCommit: 256,
	checkBytes: 256 << 20,
}

// A writer collects the objects of the next manifest.
type writer struct {
	archive *archive
	limits  limits
	next    *manifest
	written int64      // bytes of the manifests that were committed since the previous backup
	pending []bookmark // the value of manifest.Pending

	// These are uncompressed lists that have not been written yet.
	events, journal, pack, index []byte

	packSums []byte   // the hashes of the blobs in pack
	packs    []object // the packs that index describes
	pieces   []object // the packs of a large blob that is incomplete
	content  int64    // the bytes of all blobs of next, before compression
}

// continueFrom begins the manifest with the given number, whose events follow those of base.
func (w *writer) continueFrom(base *manifest, number int64) {
	w.next = &manifest{Number: number, First: base.Tree.Size, Tree: base.Tree.Clone(), Last: base.Last, Series: base.Series, Drops: base.Drops}
	w.events, w.journal, w.content = w.events[:0], w.journal[:0], 0
}

func (w *writer) addBlob(ctx context.Context, b events.Blob) error {
	sum := b.Sum()
	w.pack, w.packSums = appendItem(w.pack, b.Data()), append(w.packSums, sum[:]...)
	if w.content += int64(len(b.Data())); len(w.pack) < w.limits.objectBytes && len(w.packSums) < 32*w.limits.groupBlobs {
		return nil
	}
	if err := w.writePack(ctx); err != nil || len(w.index) < 32*w.limits.groupBlobs {
		return err
	}
	return w.writeIndex(ctx)
}

func (w *writer) writePack(ctx context.Context) error {
	if len(w.pack) == 0 {
		return nil
	}
	pack, err := w.archive.writeItems(ctx, dataPrefix(w.next.Number), "pack", w.pack)
	w.packs, w.index = append(w.packs, pack), appendItem(w.index, w.packSums)
	w.pack, w.packSums = w.pack[:0], w.packSums[:0]
	return err
}

func (w *writer) writeIndex(ctx context.Context) error {
	if len(w.packs) == 0 {
		return nil
	}
	index, err := w.archive.writeItems(ctx, dataPrefix(w.next.Number), "index", w.index)
	w.next.Content = append(w.next.Content, group{Index: index, Packs: w.packs})
	w.packs, w.index = nil, w.index[:0]
	return err
}

// commitIfFull commits the next manifest if it has enough events or content.
func (w *writer) commitIfFull(ctx context.Context) error {
	if max(len(w.events), len(w.journal)) < w.limits.objectBytes && w.content < w.limits.commitBytes {
		return nil
	}
	return w.commit(ctx)
}

// commit writes the next manifest after its remaining objects, and begins its successor.
func (w *writer) commit(ctx context.Context) (err error) {
	m := w.next
	m.Pending = w.pending
	if err := w.writePack(ctx); err != nil {
		return err
	}
	if err := w.writeIndex(ctx); err != nil {
		return err
	}
	if m.Events, err = w.archive.writeItems(ctx, dataPrefix(m.Number), "events", w.events); err != nil {
		return err
	}
	if m.Journal, err = w.archive.writeItems(ctx, dataPrefix(m.Number), "journal", w.journal); err != nil {
		return err
	}
	if m.Time, w.written = time.Now().UTC(), w.written+m.bytes(); m.Complete != nil {
		m.Complete.Bytes = w.written
	}
	if err := w.archive.commit(ctx, m); err != nil {
		return err
	}
	w.continueFrom(m, m.Number+1)
	return w.archive.tidy(ctx, m)
}

// discardTimeout limits how long a run that has failed or was cancelled spends on removing its objects.
const discardTimeout = 10 * time.Second

// discard frees the space of the next manifest's objects, unless that manifest may have been written. The next run
// removes any that remain.
func (w *writer) discard(ctx context.Context) {
	if !w.next.Time.IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
	defer cancel()
	for _, o := range slices.Concat(w.next.objects(), w.packs, w.pieces) {
		if w.archive.Delete(ctx, o.Name) != nil {
			return
		}
	}
}
