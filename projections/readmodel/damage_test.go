package readmodel

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var quiet = Options{Logger: slog.New(slog.DiscardHandler)}

// filled creates a closed database with all records of w and returns its path.
func filled(t *testing.T, w *world) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "rows.db")
	m, err := Open(t.Context(), path, recordsOf(w.records), quiet)
	if err != nil {
		t.Fatal(err)
	}
	apply(t, m, w.records)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

func referenceModel(t *testing.T, w *world) *Model {
	t.Helper()
	m := openFor(t, w.records, "", quiet)
	apply(t, m, w.records)
	return m
}

// catchUp applies the records that the model lacks. It recovers and retries if the model reports
// lost rows.
func catchUp(t *testing.T, m *Model, recs []events.Record) {
	t.Helper()
	for range 10 {
		if err := m.Recover(context.Background()); err != nil {
			t.Fatal(err)
		}
		err := error(nil)
		for i := 0; i < len(recs) && err == nil; i += 300 {
			part := recs[i:min(i+300, len(recs))]
			for len(part) > 0 && part[0].Pos <= m.Position() {
				part = part[1:]
			}
			if len(part) > 0 {
				err = m.Apply(context.Background(), part, part[len(part)-1].Pos)
			}
		}
		if err == nil {
			return
		}
	}
	t.Fatal("the model did not catch up in 10 tries")
}

// TestUnusableDatabasesAreRebuilt checks that the model opens and reaches the correct rows,
// whatever is wrong with its file.
func TestUnusableDatabasesAreRebuilt(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	steps := soaktest.Size(200, 200, 800)
	w, other := randomWorld(11, steps), randomWorld(12, steps)
	want := referenceModel(t, w)
	for name, harm := range map[string]func(t *testing.T, path string){
		"deleted":       func(t *testing.T, path string) { must(t, os.Remove(path)) },
		"empty":         func(t *testing.T, path string) { must(t, os.Truncate(path, 0)) },
		"text":          func(t *testing.T, path string) { must(t, os.WriteFile(path, []byte("never a database"), 0o600)) },
		"cut":           func(t *testing.T, path string) { must(t, os.Truncate(path, 100_000)) },
		"other log":     func(t *testing.T, path string) { copyFile(t, filled(t, other), path) },
		"other table":   func(t *testing.T, path string) { sql(t, path, "CREATE TABLE stranger (x); PRAGMA user_version = 0") },
		"old version":   func(t *testing.T, path string) { sql(t, path, "PRAGMA user_version = 99") },
		"no checkpoint": func(t *testing.T, path string) { sql(t, path, "DROP TABLE place") },
		"leftover rebuild": func(t *testing.T, path string) {
			must(t, os.WriteFile(path+".rebuild", []byte("half a rebuild"), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := filled(t, w)
			harm(t, path)
			m := openFor(t, w.records, path, quiet)
			catchUp(t, m, w.records)
			sameRows(t, want, m)
		})
	}
}

// TestOpenFailsOnDirectory checks that Open returns an error, and does not loop, if it cannot
// recreate the database.
func TestOpenFailsOnDirectory(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	must(t, os.WriteFile(filepath.Join(path, "full"), nil, 0o600))
	if _, err := Open(t.Context(), path, recordsOf(nil), quiet); err == nil {
		t.Fatal("a directory was opened as a database")
	}
}

// TestCorruptionWhileOpen overwrites the file of an open model. Whether the writer or a reader
// detects it, the model must be rebuilt and serve queries again.
func TestCorruptionWhileOpen(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := randomWorld(13, soaktest.Size(500, 500, 2500))
	want := referenceModel(t, w)
	half := len(w.records) / 2
	for _, finder := range []string{"writer", "reader"} {
		t.Run(finder, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "rows.db")
			m := openFor(t, w.records, path, quiet)
			apply(t, m, w.records[:half])
			if _, err := m.Totals(t.Context()); err != nil {
				t.Fatal(err)
			}
			must(t, m.Close()) // Reopening leaves a single file and empty caches.
			m = openFor(t, w.records, path, quiet)
			scribble(t, path)
			if finder == "reader" {
				lost := m.Lost()
				_, _, err := m.Jobs(t.Context(), JobQuery{Page: Page{Limit: MaxPage}})
				if err == nil {
					t.Fatal("a query of the corrupt database succeeded")
				}
				<-lost
			}
			catchUp(t, m, w.records)
			sameRows(t, want, m)
			if _, _, err := m.Jobs(t.Context(), JobQuery{}); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// scribble overwrites all pages except the first.
func scribble(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	info, err := f.Stat()
	must(t, err)
	junk := make([]byte, 4096)
	for i := range junk {
		junk[i] = byte(i*7 + 1)
	}
	for at := int64(4096); at < info.Size(); at += 4096 {
		if _, err := f.WriteAt(junk, at); err != nil {
			t.Fatal(err)
		}
	}
	must(t, f.Close())
}

// TestKilled copies the files of an open database between batches, as a crash would leave them.
// Each copy must resume without skipping or repeating a record.
func TestKilled(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := randomWorld(14, 1500/sizeDivisor()+200)
	want := referenceModel(t, w)
	dir := t.TempDir()
	path := filepath.Join(dir, "rows.db")
	m := openFor(t, w.records, path, quiet)
	moments := 0
	step := min(211, len(w.records)/16)
	for i := 0; i < len(w.records); i += step {
		apply(t, m, w.records[i:min(i+step, len(w.records))])
		if i/step%4 != 3 {
			continue
		}
		moments++
		copied := filepath.Join(t.TempDir(), "rows.db")
		for _, suffix := range []string{"", "-wal"} { // The WAL's shared memory does not survive a machine crash.
			if _, err := os.Stat(path + suffix); err == nil {
				copyFile(t, path+suffix, copied+suffix)
			}
		}
		again := openFor(t, w.records, copied, quiet)
		if got := again.Position(); got != m.Position() {
			t.Fatalf("copy %d: resumed at %d, want %d", moments, got, m.Position())
		}
		catchUp(t, again, w.records)
		sameRows(t, want, again)
	}
	if moments < 3 {
		t.Fatalf("made %d copies, want at least 3", moments)
	}
}

// TestTornWAL checks that a truncated write-ahead log yields an earlier, consistent position.
func TestTornWAL(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := randomWorld(15, 700/sizeDivisor()+200)
	want := referenceModel(t, w)
	path := filepath.Join(t.TempDir(), "rows.db")
	m := openFor(t, w.records, path, quiet)
	for i := 0; i < len(w.records); i += 250 {
		apply(t, m, w.records[i:min(i+250, len(w.records))])
	}
	info, err := os.Stat(path + "-wal")
	must(t, err)
	for part := range int64(6) {
		copied := filepath.Join(t.TempDir(), "rows.db")
		copyFile(t, path, copied)
		copyFile(t, path+"-wal", copied+"-wal")
		must(t, os.Truncate(copied+"-wal", info.Size()*part/6+13*part))
		again := openFor(t, w.records, copied, quiet)
		if again.Position() > m.Position() {
			t.Fatalf("part %d: position %d beyond %d", part, again.Position(), m.Position())
		}
		catchUp(t, again, w.records)
		sameRows(t, want, again)
	}
}

// TestAbortedTransaction checks that a batch that fails midway changes nothing and can be applied
// again.
func TestAbortedTransaction(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := randomWorld(16, 2000/sizeDivisor()+200)
	want := referenceModel(t, w)
	m := openFor(t, w.records, filepath.Join(t.TempDir(), "rows.db"), quiet)
	half := len(w.records) / 2
	apply(t, m, w.records[:half])
	before := dump(t, m.current)
	position := m.Position()
	ctx, cancel := context.WithCancelCause(t.Context())
	stop := errors.New("enough")
	cancel(stop)
	if err := m.Apply(ctx, w.records[half:], w.records[len(w.records)-1].Pos); !errors.Is(err, stop) {
		t.Fatalf("a cancelled batch: %v", err)
	}
	must(t, m.current.script(t.Context(), "CREATE TRIGGER stumble BEFORE INSERT ON series BEGIN SELECT raise(ABORT, 'stumbled'); END"))
	if err := m.Apply(t.Context(), w.records[half:], w.records[len(w.records)-1].Pos); err == nil {
		t.Fatal("the trigger did not fire")
	}
	if m.Position() != position {
		t.Fatalf("position %d, want %d", m.Position(), position)
	}
	if after := dump(t, m.current); len(after["jobs"]) != len(before["jobs"]) || len(after["attempts"]) != len(before["attempts"]) {
		t.Fatal("the failed batch was partly written")
	}
	must(t, m.current.script(t.Context(), "DROP TRIGGER stumble"))
	apply(t, m, w.records[half:])
	sameRows(t, want, m)
}

// TestRebuildSurvivesARestart checks that an interrupted rebuild resumes while the old database
// serves queries.
func TestRebuildSurvivesARestart(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := randomWorld(17, 1500/sizeDivisor()+200)
	want := referenceModel(t, w)
	path := filled(t, w)
	m, err := Open(t.Context(), path, recordsOf(w.records), quiet)
	must(t, err)
	must(t, m.Reset(t.Context()))
	apply(t, m, w.records[:len(w.records)/3])
	must(t, m.Close())
	m = openFor(t, w.records, path, quiet)
	if m.Position() == 0 || !m.Rebuilding() || m.Partial() {
		t.Fatalf("position %d, rebuilding %v, partial %v", m.Position(), m.Rebuilding(), m.Partial())
	}
	n, err := m.Totals(t.Context())
	must(t, err)
	full, err := want.Totals(t.Context())
	must(t, err)
	if n.Verdicts != full.Verdicts {
		t.Fatalf("%d verdicts during the rebuild, want %d", n.Verdicts, full.Verdicts)
	}
	catchUp(t, m, w.records)
	if m.Rebuilding() {
		t.Fatal("the rebuild has not ended")
	}
	sameRows(t, want, m)
	if _, err := os.Stat(path + ".rebuild"); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("the rebuild's file still exists: %v", err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	in, err := os.Open(from)
	must(t, err)
	defer in.Close()
	out, err := os.Create(to)
	must(t, err)
	_, err = io.Copy(out, in)
	must(t, errors.Join(err, out.Close()))
}

// sql runs SQL on a database file without going through the model.
func sql(t *testing.T, path, text string) {
	t.Helper()
	c, err := dial(dsn(path, false))
	must(t, err)
	must(t, c.run(t.Context(), text))
	must(t, c.close())
}

// TestRecreateFailureIsRetried checks that the model returns errors while it cannot replace a
// corrupt database, and recovers once it can.
func TestRecreateFailureIsRetried(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := randomWorld(18, soaktest.Size(200, 200, 600))
	want := referenceModel(t, w)
	path := filled(t, w)
	m := openFor(t, w.records, path, quiet)
	must(t, os.Remove(path))
	must(t, os.MkdirAll(filepath.Join(path, "in the way"), 0o700)) // os.Remove cannot delete a non-empty directory.
	if err := m.replace(t.Context(), m.current, errLost); err == nil {
		t.Fatal("replace succeeded although a directory is at the path")
	}
	if _, err := m.Job(t.Context(), w.jobs[0]); !errors.Is(err, ErrRebuilding) || !m.Partial() || m.Position() != 0 {
		t.Fatalf("Job: %v, partial %v, position %d", err, m.Partial(), m.Position())
	}
	if err := m.Apply(t.Context(), w.records[:10], w.records[9].Pos); err == nil {
		t.Fatal("Apply succeeded without a database")
	}
	must(t, os.RemoveAll(path))
	catchUp(t, m, w.records)
	sameRows(t, want, m)
}
