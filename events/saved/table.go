package saved

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events"
)

const (
	// maxUnsavedBytes is the size of the changes at which they are saved at the end of an event, without a delay.
	maxUnsavedBytes = 16 << 20
	// maxEventBytes is the size of one event's changes at which they are saved before its end. A crash then costs a
	// rebuild, so the limit is above the 40 MB that the holdings of the largest manifest take.
	maxEventBytes = 48 << 20
)

// ErrFailed is returned if a table can be neither used nor discarded, as when another process has locked it.
var ErrFailed = errors.New("cannot use an index, which is rebuilt if it is deleted")

// A Table holds rows on disk, and only the changes since its last save in memory. It is safe for concurrent use.
type Table struct {
	cfg      Config
	fs       vfs.FS
	partSize int // maxEventBytes, except in tests
	schedule schedule
	views    sync.RWMutex // held for reading by each view, and for writing to close db

	lock    chan struct{} // a mutex that can be waited for with a context; guards the fields below
	tx      *Tx           // nil until the saved rows have been compared with the log
	db      *database     // nil if nothing has been saved
	dirLock *pebble.Lock
	saved   header    // of the last successful save
	retryAt time.Time // after a failed save, the time before which the size of the changes causes no other
	closed  bool
}

// A Tx is the content of a table, for the duration of a call of [Table.Update].
type Tx struct {
	Rows
	// Position is the position up to which the log has been read. The owner may raise it past events that it
	// ignores. A restart resumes at the anchor instead, because only the anchor can be compared with the log.
	Position events.Position

	table      *Table
	anchor     Anchor
	partBegins int // unsavedBytes at the beginning of the current event, or at the last attempt to save a part of it
}

// NewTable returns a table. It touches neither the disk nor the log before its first use.
func NewTable(cfg Config) *Table {
	t := &Table{cfg: cfg, fs: vfs.Default, partSize: maxEventBytes, lock: make(chan struct{}, 1)}
	t.schedule.save = func() {
		t.lock <- struct{}{}
		defer t.unlock()
		t.save()
	}
	return t
}

func (t *Table) unlock() { <-t.lock }

// Anchor returns the last event that the rows reflect.
func (tx *Tx) Anchor() Anchor { return tx.anchor }

// Applied declares that the rows now reflect an event, and may save them. The caller must return if it fails.
func (tx *Tx) Applied(r *events.Record) error {
	tx.anchor = AnchorOf(r)
	tx.Position = r.Pos
	if t := tx.table; t.cfg.Path != "" {
		t.schedule.changed(1)
		due := tx.unsavedBytes >= maxUnsavedBytes || t.saved.Format == partialFormat
		if due && time.Now().After(t.retryAt) {
			t.save()
		}
	}
	tx.partBegins = tx.unsavedBytes
	return tx.err
}

// savePart saves the rows in the middle of an event, if it has changed too many of them.
func (tx *Tx) savePart() {
	if tx.unsavedBytes-tx.partBegins >= tx.table.partSize && tx.err == nil {
		tx.table.write(partialFormat)
		tx.partBegins = tx.unsavedBytes
	}
}

// Update calls use with exclusive access to the rows. use MUST call [Tx.Applied] after the changes for each event,
// and MUST NOT return between the two. If the saved rows turn out to be damaged, Update empties the table and calls
// use again.
func (t *Table) Update(ctx context.Context, use func(*Tx) error) error {
	select {
	case t.lock <- struct{}{}:
		defer t.unlock()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if t.closed {
		return events.ErrClosed
	}
	if t.tx == nil {
		if err := t.load(ctx); err != nil {
			return err
		}
	}
	for range 2 {
		if err := t.discardIfDamaged(); err != nil {
			return err
		}
		if err := use(t.tx); t.tx.err == nil {
			return err
		}
	}
	return t.failure(t.tx.err)
}

// View calls update as [Table.Update] does, and then passes the resulting rows to read. Other calls need not wait
// for read, and do not change what it sees. read must not use the table. Both may be called again, as in Update.
func (t *Table) View(ctx context.Context, update func(*Tx) error, read func(*Rows)) error {
	var seen *Tx
	var damage error
	for range 2 {
		var view *Rows
		err := t.Update(ctx, func(tx *Tx) error {
			if tx == seen {
				tx.Fail(damage)
				return damage
			}
			if err := update(tx); err != nil || tx.err != nil {
				return err
			}
			t.views.RLock()
			seen = tx
			view = tx.clone()
			return nil
		})
		if err != nil {
			return err
		}
		t.readView(view, read)
		damage = view.err
		if damage == nil {
			return nil
		}
	}
	return t.failure(damage)
}

func (t *Table) readView(view *Rows, read func(*Rows)) {
	defer t.views.RUnlock()
	defer view.detach()
	read(view)
}

func (t *Table) failure(err error) error {
	return fmt.Errorf("%w: %s: %w", ErrFailed, t.cfg.Path, err)
}

func (t *Table) empty() {
	t.tx = &Tx{table: t}
	t.tx.clearUnsaved()
	if t.cfg.Path != "" {
		t.tx.changed = t.tx.savePart
	}
	t.saved = header{}
}

// load opens the saved rows, and marks them as damaged if they cannot be used. It opens them only for reading,
// which is faster and also works on a full disk.
func (t *Table) load(ctx context.Context) error {
	t.empty()
	if t.cfg.Path == "" {
		return nil
	}
	if _, err := t.fs.Stat(t.cfg.Path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := t.lockDir(); err != nil {
		t.tx = nil
		return t.failure(err)
	}
	t.tx.Fail(t.open(true))
	stored, err := t.storedHeader()
	if err != nil {
		t.tx.Fail(err)
		return nil
	}
	err = stored.Anchor.check(ctx, t.cfg.Log)
	if err != nil && !errors.Is(err, errOtherLog) { // An outage of the log says nothing about the rows.
		t.closeDB()
		t.tx = nil
		return err
	}
	t.tx.Fail(err)
	t.tx.anchor = stored.Anchor
	t.tx.Position = stored.Anchor.Pos
	t.saved = stored
	return nil
}

func (t *Table) storedHeader() (header, error) {
	value, _ := t.tx.Get(headerKey)
	h, err := parseHeader([]byte(value))
	if err != nil {
		return header{}, err
	}
	return h, h.checkFormat(t.cfg.Format)
}

func (t *Table) lockDir() (err error) {
	if t.dirLock != nil {
		return nil
	}
	if err := t.fs.MkdirAll(t.cfg.Path, 0o700); err != nil {
		return err
	}
	t.dirLock, err = pebble.LockDirectory(t.cfg.Path, t.fs)
	return err
}

func (t *Table) open(readOnly bool) (err error) {
	t.db, err = openDatabase(t.fs, t.cfg.Path, t.dirLock, readOnly)
	if err == nil {
		t.tx.attach(t.db)
	}
	return err
}

// closeDB waits for the views, and closes the database.
func (t *Table) closeDB() {
	t.views.Lock()
	defer t.views.Unlock()
	if t.db != nil {
		t.tx.detach()
		_ = t.db.Close() // Every save has reported its own outcome.
		t.db = nil
	}
}

func (t *Table) closeDir() error {
	t.closeDB()
	lock := t.dirLock
	if lock == nil {
		return nil
	}
	t.dirLock = nil
	return lock.Close()
}

func (t *Table) discardIfDamaged() error {
	if t.db != nil && t.db.damaged.Load() {
		t.tx.Fail(errDamaged)
	}
	if t.tx.err == nil {
		return nil
	}
	t.cfg.warnUnusable(t.tx.err)
	if err := errors.Join(t.closeDir(), t.fs.RemoveAll(t.cfg.Path)); err != nil {
		return t.failure(err)
	}
	t.empty()
	return nil
}

// save writes the changes, if there are any. It MUST be called between two events.
func (t *Table) save() {
	t.schedule.cancel()
	tx := t.tx
	if t.closed || t.cfg.Path == "" || tx == nil || tx.err != nil || tx.anchor == t.saved.Anchor {
		return
	}
	t.write(t.cfg.Format)
}

// write saves the changes under a format. If that fails, they stay in memory, where they are valid whether or not the
// database has them too.
func (t *Table) write(format string) {
	tx := t.tx
	next := header{Format: format, Anchor: tx.anchor, Saves: t.saved.Saves + 1}
	err := t.makeWritable()
	if err == nil {
		err = t.db.write(&tx.Rows, next)
	}
	if err != nil {
		if !errors.Is(err, errViewed) && time.Now().After(t.retryAt) {
			t.cfg.warnUnsaved(err)
			t.retryAt = time.Now().Add(longDelay)
		}
		t.schedule.changed(1)
		return
	}
	t.saved = next
	tx.clearUnsaved()
	tx.partBegins = 0
	tx.attach(t.db)
}

// errViewed postpones a save, which would otherwise make all other calls wait for the end of a view.
var errViewed = errors.New("a view is using the database")

// makeWritable opens the database again unless it accepts writes. If it fails, the rows can still be read or are
// marked as damaged.
func (t *Table) makeWritable() error {
	if t.db != nil && t.db.writable() {
		return nil
	}
	if !t.views.TryLock() {
		return errViewed
	}
	t.views.Unlock() // No view can begin, because the caller holds t.lock.
	if err := t.lockDir(); err != nil {
		return err
	}
	existed := t.db != nil
	t.closeDB()
	err := t.open(false)
	if err != nil && existed {
		t.tx.Fail(t.open(true))
	}
	// If files were removed while the process ran, Pebble has opened an empty or an older database. Adding the
	// latest changes to it would give an incomplete table a valid header.
	stored, _ := t.storedHeader()
	older := stored.Anchor.Pos < t.saved.Anchor.Pos || stored.Saves < t.saved.Saves
	if older || !existed && stored != (header{}) {
		t.tx.Fail(errDamaged)
	}
	return errors.Join(err, t.tx.err)
}

// Close saves the table and releases its files.
func (t *Table) Close() error {
	t.lock <- struct{}{}
	defer t.unlock()
	t.save()
	t.schedule.cancel()
	t.closed = true
	return t.closeDir()
}
