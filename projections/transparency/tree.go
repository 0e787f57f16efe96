package transparency

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
)

// Options configures a tree. The zero value suits most uses.
type Options struct {
	// A checkpoint is signed after SignEvery new leaves, and at most SignAfter after the first new
	// leaf. The defaults are 65,536 and 5 seconds.
	SignEvery int64
	SignAfter time.Duration
	// MaxPending is the maximum number of unwritten leaves held in memory. The default is 262,144
	// (8 MiB).
	MaxPending int64
	// Origin is the log's name in its checkpoints. The default is the key's [Origin].
	Origin string
	// OwnStreams leaves the records of other applications out of the tree, as an orchestrator does.
	// Unless the tree is read-only, the log must be an events.Log, because a change of the origin is
	// recorded in it.
	OwnStreams bool
	// Logger receives reports of damaged files and of a log that contradicts a checkpoint. The
	// default is slog.Default().
	Logger *slog.Logger

	storage storage // replaces the directory; tests use it to inject faults
}

func (o Options) withDefaults() Options {
	if o.SignEvery <= 0 {
		o.SignEvery = 1 << 16
	}
	if o.SignAfter <= 0 {
		o.SignAfter = 5 * time.Second
	}
	if o.MaxPending <= 0 {
		o.MaxPending = 4 << 16
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return o
}

var (
	// ErrReadOnly is returned for a write to a tree that was opened without a key.
	ErrReadOnly = errors.New("tree is open read-only")
	// ErrNone means that no checkpoint has been signed yet.
	ErrNone = errors.New("no checkpoint was signed yet")
	// ErrNotLeaf means that the requested record does not exist or is not a leaf.
	ErrNotLeaf = errors.New("no such leaf")
)

// head is the immutable state that readers use: the latest published checkpoint and its tree.
type head struct {
	dir       storage
	kept      Kept
	edge      *edge
	positions []events.Position
}

// Tree is the Merkle tree over a log. A [projections.Runner] keeps it up to date.
//
// Apply adds records in memory. A background goroutine, which Close stops, writes them to storage
// and signs checkpoints.
type Tree struct {
	whole Log
	root  storage            // the whole directory, with the trees of all origins
	log   Log                // the records of whole that are leaves
	key   ed25519.PrivateKey // nil if read-only
	opts  Options
	cache *tileCache
	head  atomic.Pointer[head] // nil until a checkpoint is published
	// firstTile is the field of that name in the edge file. It is changed under mu.
	firstTile atomic.Int64

	mu            sync.Mutex        // guards the fields below; held while writing to dir
	dir           storage           // becomes its successor when the origin changes
	live          *edge             // the in-memory tree of all applied records
	at            events.Position   // log position applied so far
	positions     []events.Position // position of the last record of each full level 0 tile; append-only
	tiles         []file            // full tiles not yet written
	written       int64             // number of leaves that are durable, which is the size in the edge file
	writtenAt     events.Position
	kept          []Kept
	keptBytes     int64           // length of the valid prefix of the checkpoints file
	sizes         sizeList        // opened by recordSizes
	checked       int             // number of stored checkpoints (entries of kept) whose root live has reproduced
	unpublished   *edge           // the tree at the latest stored checkpoint; nil once that is published
	ahead         *Checkpoint     // external checkpoint not yet reached; blocks signing
	held          []Checkpoint    // published checkpoints; see HoldPublished
	heldUntil     events.Position // the head of the log after they were published
	reportedShort bool
	matched       int64 // size of the largest checkpoint of any source whose root live has reproduced
	skipped       int64 // size of the largest one that ends within a dropped subtree; blocks signing while it exceeds matched
	pruned        int64 // the level 0 tiles before this one were removed since Open
	restoredSize  int64 // number of leaves that the log's last restore has kept, or 0
	watch         originWatch
	scope         string    // content of the scope file
	dueSince      time.Time // when the oldest unwritten or unsigned change was applied; zero if none
	stopped       error     // if set, nothing more is applied or signed
	closed        bool

	repairMu  sync.Mutex // guards dirClosed; held while a tile is replaced
	dirClosed bool       // set by Close

	wake  chan struct{} // wakes signLoop; has capacity 1
	quit  chan struct{}
	ended chan struct{}
}

var (
	_ projections.Projection    = (*Tree)(nil)
	_ projections.Batcher       = (*Tree)(nil)
	_ projections.ForeignReader = (*Tree)(nil)
)

// Open opens the tree in dir, creating it if necessary. If dir is empty, the tree is kept in
// memory. If key is nil, the tree is read-only, and another process may be using the directory.
//
// Open compares the tree's last leaves with the log, and reads the whole log if the directory is
// damaged. It does not fail if the log contradicts the stored checkpoints, if another key signed
// them, or if the checkpoints file is damaged. In those cases the tree still serves the reads that
// it can, but stops applying and signing, and [Tree.Err] returns the reason.
func Open(ctx context.Context, dir string, log Log, key ed25519.PrivateKey, opts Options) (*Tree, error) {
	if key != nil && len(key) != ed25519.PrivateKeySize {
		return nil, checkpoint.ErrKey
	}
	t := &Tree{
		whole: log, log: log, key: key, opts: opts.withDefaults(), cache: newTileCache(), live: new(edge), dir: opts.storage,
		wake: make(chan struct{}, 1), quit: make(chan struct{}), ended: make(chan struct{}),
	}
	if t.opts.Origin == "" && key != nil {
		t.opts.Origin = Origin(key.Public().(ed25519.PublicKey))
	}
	switch {
	case t.dir != nil:
	case dir == "":
		t.dir = newMemoryStorage()
	default:
		d, err := openDisk(dir, key != nil)
		if err != nil {
			return nil, fmt.Errorf("tree: %w", err)
		}
		t.dir = d
	}
	t.root = t.dir
	if err := t.load(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("tree: %w", err), t.dir.close())
	}
	if key == nil {
		close(t.ended)
		return t, nil
	}
	go t.signLoop()
	return t, nil
}

// Name returns "transparency".
func (t *Tree) Name() string { return "transparency" }

// ReadsForeign returns true, because the origin depends on whether the log has foreign records.
func (t *Tree) ReadsForeign() bool { return true }

// Filter matches all records but those whose type begins with "$".
func (t *Tree) Filter() events.Filter { return events.Filter{} }

// Batch limits the projection to about two batches per second, because checkpoints are signed only
// every few seconds.
func (t *Tree) Batch() projections.Batch {
	return projections.Batch{MinCoalesce: 500 * time.Millisecond}
}

// Position returns the log position up to which records have been applied.
func (t *Tree) Position() events.Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.at
}

// Err returns the reason why the tree is not signing, or nil. After ErrHistory, ErrSignature or
// ErrCheckpoint, the tree neither applies nor signs. During ErrAhead and ErrGone it still applies records.
func (t *Tree) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.signingError()
}

// writable returns the reason why the directory must not be written, or nil. The caller must hold t.mu.
func (t *Tree) writable() error {
	switch {
	case t.key == nil:
		return ErrReadOnly
	case t.closed:
		return events.ErrClosed
	}
	return nil
}

// stop ends applying and signing. The caller must hold t.mu or have exclusive access to t.
func (t *Tree) stop(err error) {
	if t.stopped == nil {
		t.stopped = err
		t.opts.Logger.Error("transparency stopped: no further checkpoints will be signed", "error", err)
	}
}

// Apply adds a batch of records to the tree.
func (t *Tree) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	leaves, watch, err := t.selectLeaves(ctx, batch)
	if err != nil {
		return fmt.Errorf("tree: %w", err)
	}
	hashes := make([]tlog.Hash, len(leaves))
	var buf []byte
	for i, r := range leaves {
		hashes[i], buf = hashLeaf(buf, r)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := cmp.Or(t.writable(), t.stopped); err != nil {
		return err
	}
	if t.live.size-t.written+int64(len(leaves)) > t.opts.MaxPending {
		if err := t.write(); err != nil {
			return fmt.Errorf("tree: %w", err)
		}
	}
	c := counter{next: t.live.size, at: t.at}
	add := t.add
	for i, r := range leaves {
		if err := c.count(r, hashes[i], add); err != nil {
			if !errors.Is(err, ErrHistory) {
				err = fmt.Errorf("%w: %w", ErrHistory, err)
			}
			t.stop(err)
			return err
		}
	}
	t.at, t.watch = upTo, watch
	t.reportShort()
	if t.dueSince.IsZero() && (t.live.size > t.signedSize() || t.at != t.writtenAt) {
		t.dueSince = time.Now()
		t.signal()
	}
	if t.live.size-max(t.signedSize(), t.written) >= t.opts.SignEvery {
		t.signal()
	}
	return nil
}

func (t *Tree) signal() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// add appends a piece to the in-memory tree, and returns the result of checkLive. The caller must hold t.mu.
func (t *Tree) add(p piece) error {
	if moved := horizonMoved(p.record); moved != nil {
		t.live.firstTile = max(t.live.firstTile, int64(min(moved.Size, uint64(p.index)))>>tileHeight)
	}
	t.live.put(p, func(level int, n int64, full tile) {
		if level == 0 {
			t.positions = append(t.positions, p.resume)
		}
		if level > 0 || n >= t.live.firstTile {
			t.tiles = append(t.tiles, file{tileName(level, n), encodeHashes(full.hashes)})
		}
	})
	return t.checkLive(p.index)
}

// checkLive compares the in-memory tree with the stored and external checkpoints that it has reached since it had the
// size from. The caller must hold t.mu.
func (t *Tree) checkLive(from int64) error {
	if a := t.ahead; a != nil && a.Size <= t.live.size {
		if t.contradicts(*a) {
			return externalMismatch(a.Size)
		}
		t.ahead = nil
	}
	for _, c := range t.held {
		if c.Size > from && c.Size <= t.live.size && t.contradicts(c) {
			return publishedMismatch(c.Size)
		}
	}
	for ; t.checked < len(t.kept) && t.kept[t.checked].Checkpoint.Size <= t.live.size; t.checked++ {
		c := t.kept[t.checked].Checkpoint
		if t.contradicts(c) {
			return fmt.Errorf("%w: the checkpoint of %d leaves", ErrHistory, c.Size)
		}
		if t.checked == len(t.kept)-1 && c.Size == t.live.size {
			t.unpublished = t.live.clone()
		}
	}
	return nil
}

// contradicts compares the in-memory tree with a checkpoint that its last piece has reached, and notes the result. The
// caller must hold t.mu.
func (t *Tree) contradicts(c Checkpoint) bool {
	if c.Size < t.live.size {
		t.skipped = max(t.skipped, c.Size)
		return false
	}
	if t.live.root() != c.Root {
		return true
	}
	t.matched = max(t.matched, c.Size)
	return false
}

// signedSize returns the size of the latest signed checkpoint, or 0. The caller must hold t.mu.
func (t *Tree) signedSize() int64 {
	if n := len(t.kept); n > 0 {
		return t.kept[n-1].Checkpoint.Size
	}
	return 0
}

// Reset discards the in-memory tree so that it is rebuilt from the log. Signed checkpoints are
// retained, and the tree stops if the log no longer matches them. A tree that had stopped with
// ErrHistory resumes if the log has been restored.
func (t *Tree) Reset(ctx context.Context) error {
	t.mu.Lock()
	if t.key == nil {
		t.mu.Unlock()
		return ErrReadOnly
	}
	if t.stopped != nil && !errors.Is(t.stopped, ErrHistory) {
		defer t.mu.Unlock()
		return t.stopped
	}
	s := &storedTree{dir: t.dir, edge: t.live.clone(), positions: t.positions[:t.live.size>>tileHeight], at: t.at}
	kept := slices.Clone(t.kept)
	t.mu.Unlock()
	other, err := findContradiction(ctx, t.log, s, kept)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = nil
	if other != nil {
		t.stop(other)
	}
	t.resetLive()
	return t.stopped
}

// resetLive empties the in-memory tree, so that the log is applied again from its start.
func (t *Tree) resetLive() {
	t.live = &edge{firstTile: t.firstTile.Load()}
	t.at, t.positions, t.tiles, t.written, t.writtenAt, t.checked = 0, nil, nil, 0, 0, 0
	t.matched = 0
	t.skipped = 0
	t.dueSince, t.unpublished = time.Time{}, nil
	t.watch.foreignAt, t.watch.earlier = 0, false
	t.cache.Purge()
}

// closeTimeout limits the time that Close spends reading records that the runner did not deliver.
const closeTimeout = 3 * time.Second

// Close applies the records appended since the runner stopped, writes the tree, signs a final
// checkpoint and releases the directory. The runner must have stopped, and the log should still be
// open.
func (t *Tree) Close() error {
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		<-t.ended
		return nil
	}
	t.closed = true
	t.mu.Unlock()
	close(t.quit)
	<-t.ended
	t.mu.Lock()
	defer t.mu.Unlock()
	var err error
	if t.key != nil && t.stopped == nil {
		t.catchUp()
	}
	if t.key != nil && t.stopped == nil {
		err = t.flushAndSign()
	}
	t.repairMu.Lock()
	defer t.repairMu.Unlock()
	t.dirClosed = true
	return errors.Join(err, t.dir.close())
}

// catchUp applies the remaining records of the log until closeTimeout expires. The next start
// applies the rest.
func (t *Tree) catchUp() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	c := counter{next: t.live.size}
	err := scan(ctx, t.whole, t.at, 0, func(records []events.Record, hashes []tlog.Hash) error {
		for i := range records {
			watch := t.watch
			leaf := !t.opts.OwnStreams || watch.observe(&records[i])
			if watch.changed != t.watch.changed || records[i].IsGap() {
				return errStopScan // The next start changes the origin, or rebuilds the tree.
			}
			if t.watch = watch; !leaf {
				t.at = records[i].Pos
				continue
			}
			if err := c.count(&records[i], hashes[i], t.add); err != nil {
				t.stop(err)
				return err
			}
			t.at = records[i].Pos
		}
		if t.live.size-t.written > t.opts.MaxPending {
			return errStopScan
		}
		return nil
	})
	if err != nil && t.stopped == nil {
		t.opts.Logger.Debug("leaving the remaining records for the next start", "error", err)
	}
}
