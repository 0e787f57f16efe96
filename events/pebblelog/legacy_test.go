package pebblelog

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
)

// editPebble opens the Pebble database of a closed log and calls change on it.
func editPebble(t *testing.T, dir string, change func(db *pebble.DB) error) {
	t.Helper()
	db, err := pebble.Open(dir, &pebble.Options{Logger: newGuardedFS(nil, quiet), FormatMajorVersion: pebble.FormatNewest})
	must(t, err)
	must(t, errors.Join(change(db), db.Close()))
}

// inFormat1 copies a closed log into a new directory in format 1 and returns that directory.
func inFormat1(t *testing.T, dir string) string {
	t.Helper()
	l, old := open(t, dir, Options{}), t.TempDir()
	defer l.Close()
	editPebble(t, old, func(db *pebble.DB) error {
		for r, err := range l.ReadAll(t.Context(), 0, events.Filter{}) {
			must(t, err)
			record, entry := appendRecord(nil, r.Stream, &r.Draft), binary.BigEndian.AppendUint64(nil, uint64(r.Pos))
			seal(record, uint64(r.Pos), r.Rev, r.Time.UnixMicro())
			h, err := l.seq.durableHead(r.Stream)
			if r.Rev == 0 && h.hidden > 0 {
				entry = binary.BigEndian.AppendUint64(entry, h.hidden)
			}
			must(t, errors.Join(err, db.Set(eventKey(nil, uint64(r.Pos)), record, pebble.NoSync), db.Set(streamKey(nil, r.Stream, r.Rev), entry, pebble.NoSync)))
		}
		must(t, l.seq.eachBlob(func(b *blob) error {
			data, err := l.segments.readBlob(b)
			return errors.Join(err, db.Set(blobKey(nil, &b.sum), append(binary.BigEndian.AppendUint64(nil, uint64(b.micros)), data...), nil))
		}))
		return db.Set(keyFormat, []byte("shardy event log 1"), nil)
	})
	return old
}

// TestFormat1IsReadAndUpgraded checks that reads leave a format 1 log unchanged and that the first
// append upgrades its format key.
func TestFormat1IsReadAndUpgraded(t *testing.T) {
	t.Parallel()
	dir, blob := sample(t)
	dir, ctx := inFormat1(t, dir), t.Context()
	check := func(format string, revisions ...uint64) {
		t.Helper()
		l := open(t, dir, Options{})
		var got []uint64
		for r, err := range l.Read(ctx, "a", events.Span{}) {
			must(t, err)
			got = append(got, r.Rev)
		}
		if _, err := l.Staged(ctx, blob); err != nil || !slices.Equal(got, revisions) {
			t.Errorf("revisions %v, want %v; blob: %v", got, revisions, err)
		}
		must(t, l.Close())
		editPebble(t, dir, func(db *pebble.DB) error {
			v, err := get(db, keyFormat)
			if string(v) != format {
				t.Errorf("format = %q, want %q", v, format)
			}
			return err
		})
	}
	check("shardy event log 1", 3)
	l := open(t, dir, Options{})
	if got, err := l.Append(ctx, "a", events.At(3), eventstest.Draft("New")); err != nil || got != (events.Appended{Rev: 4, Pos: 8}) {
		t.Errorf("Append = %+v, %v; want revision 4 at position 8", got, err)
	}
	must(t, l.Close())
	check("shardy event log 4", 3, 4)
	if rep, err := Fsck(dir); err != nil || rep != (Report{Events: 8, Streams: 3, Blobs: 2, Head: 8, Unsealed: 2}) {
		t.Errorf("Fsck = %+v, %v", rep, err)
	}
}
