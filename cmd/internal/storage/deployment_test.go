package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/openwork"
)

var quiet = slog.New(slog.DiscardHandler)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newLog(t *testing.T) events.Log {
	log := memlog.New()
	t.Cleanup(func() { _ = log.Close() })
	return log
}

func bucketAt(t *testing.T, dir string) *blobs.Store {
	t.Helper()
	b, err := blobs.Open(t.Context(), dir, blobs.Options{})
	must(t, err)
	t.Cleanup(func() { must(t, b.Close()) })
	return b
}

func newStores(t *testing.T) Stores {
	return Stores{Log: newLog(t), Dir: t.TempDir(), Bucket: bucketAt(t, t.TempDir())}
}

// serve uses the stores as an orchestrator does from startup to shutdown.
func serve(t *testing.T, s Stores) error {
	m, err := s.Bind(t.Context(), quiet)
	if err != nil {
		return err
	}
	if _, err := s.Log.Append(t.Context(), "shard-1", events.Any, eventstest.Draft("A")); err != nil {
		return err
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	m.Run(stopped)
	return m.Err()
}

func used(t *testing.T) Stores {
	s := newStores(t)
	must(t, serve(t, s))
	return s
}

// copyOf appends a log's events to a new log, at other positions.
func copyOf(t *testing.T, from events.Log) events.Log {
	to := newLog(t)
	_, err := to.Append(t.Context(), "foreign", events.Any, eventstest.Draft("F"))
	must(t, err)
	for r, err := range from.ReadAll(t.Context(), 0, events.Filter{}) {
		must(t, err)
		_, err = to.Append(t.Context(), r.Stream, events.Any, r.Draft)
		must(t, err)
	}
	return to
}

func TestStoresThatDoNotBelongTogetherAreRefused(t *testing.T) {
	older := func(s *Stores) {
		backup := copyOf(t, s.Log)
		must(t, serve(t, *s))
		s.Log = backup
	}
	for name, c := range map[string]struct {
		change    func(s *Stores)
		want      string // part of the expected error; empty if the stores are accepted
		adoptable bool
	}{
		"unchanged":       {func(*Stores) {}, "", true},
		"fresh directory": {func(s *Stores) { s.Dir = t.TempDir() }, "", true},
		"copied log":      {func(s *Stores) { s.Log = copyOf(t, s.Log) }, "", true},
		"backup in a directory of its own": {func(s *Stores) {
			s.Dir, s.Bucket, s.SelfContained = t.TempDir(), bucketAt(t, t.TempDir()), true
		}, "", true},
		"empty log":                  {func(s *Stores) { s.Log = newLog(t) }, "the log is empty", false},
		"empty log, fresh directory": {func(s *Stores) { s.Log, s.Dir = newLog(t), t.TempDir() }, "the log is empty", false},
		"another log":                {func(s *Stores) { s.Log = used(t).Log }, "use a new data directory", false},
		"another directory":          {func(s *Stores) { s.Dir = used(t).Dir }, "use a new data directory", false},
		"another bucket":             {func(s *Stores) { s.Bucket = used(t).Bucket }, "cannot share a blob store", false},
		"empty bucket":               {func(s *Stores) { s.Bucket = bucketAt(t, t.TempDir()) }, "Mount the", true},
		"empty mount in the directory": {func(s *Stores) {
			s.Bucket, s.SelfContained = bucketAt(t, t.TempDir()), true
		}, "Mount the", true},
		"older log":                  {older, "older copy", true},
		"older log, no bucket":       {func(s *Stores) { older(s); s.Bucket = nil }, "older copy", true},
		"older log, fresh directory": {func(s *Stores) { older(s); s.Dir = t.TempDir() }, "older copy", true},
		"backup without an identity": {func(s *Stores) {
			s.Log = newLog(t)
			_, err := s.Log.Append(t.Context(), "shard-0", events.Any, eventstest.Draft("A"))
			must(t, err)
		}, "has no identity", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := used(t)
			c.change(&s)
			before, _ := s.Log.Head(t.Context())
			err := serve(t, s)
			if c.want == "" {
				must(t, err)
				return
			}
			if !errors.Is(err, ErrMismatch) || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, want a mismatch that says %q", err, c.want)
			}
			if after, _ := s.Log.Head(t.Context()); after != before {
				t.Error("the refused log was written to")
			}
			if _, err := s.Adopt(t.Context()); (err == nil) != c.adoptable {
				t.Fatalf("adopt: %v", err)
			}
			if err := serve(t, s); (err == nil) != c.adoptable {
				t.Errorf("after adopt: %v", err)
			}
		})
	}
}

func TestBindResumesAfterACrash(t *testing.T) {
	ctx, id := t.Context(), newID()
	steps := []func(Stores) error{
		func(s Stores) error { return s.writeClaim(ctx, id) },
		func(s Stores) error { return appendIdentity(ctx, s.Log, id) },
		func(s Stores) error { return s.writeBucketID(ctx, id) },
		func(s Stores) error { return s.deleteClaim(ctx, id) },
	}
	for done := 1; done <= len(steps); done++ {
		s := newStores(t)
		for _, step := range steps[:done] {
			must(t, step(s))
		}
		must(t, serve(t, s))
		o, err := s.observe(ctx)
		if err != nil || o.log.isZero() || o.dir != o.log || o.bucket != o.log || done > 1 && o.log != id {
			t.Errorf("crash after step %d: %+v, %v", done, o, err)
		}
	}
}

// TestProcessesThatStartAtOnceAgreeOnOneBucket starts several processes on one log, half of them
// with one bucket and half with another. Only the processes of one of the buckets may start.
func TestProcessesThatStartAtOnceAgreeOnOneBucket(t *testing.T) {
	for range 10 {
		log, buckets := newLog(t), [2]string{t.TempDir(), t.TempDir()}
		var errs [6]error
		var all sync.WaitGroup
		for i := range errs {
			s := Stores{Log: log, Dir: t.TempDir(), Bucket: bucketAt(t, buckets[i%2])}
			all.Go(func() { _, errs[i] = s.Bind(t.Context(), quiet) })
		}
		all.Wait()
		for i, err := range errs {
			if wins := (errs[0] == nil) == (i%2 == 0); wins && err != nil || !wins && !errors.Is(err, ErrBucket) {
				t.Fatalf("process %d of %q", i, errs)
			}
		}
	}
}

func TestDirectoryWithoutIdentityIsMatchedByCheckpoint(t *testing.T) {
	ctx, s := t.Context(), newStores(t)
	d := eventstest.Draft("Unknown")
	at, err := s.Log.Append(ctx, "shard-1", events.Any, d)
	must(t, err)
	work, err := openwork.Open(ctx, filepath.Join(s.Dir, OpenWorkFile), s.Log, openwork.Options{Logger: quiet})
	must(t, err)
	must(t, work.Apply(ctx, []events.Record{{Draft: d, Stream: "shard-1", Pos: at.Pos}}, at.Pos))
	must(t, work.Close())

	wrong := s
	wrong.Log = newLog(t)
	if err := serve(t, wrong); !errors.Is(err, ErrMismatch) {
		t.Errorf("another log: %v", err)
	}
	must(t, serve(t, s))
}

func TestVerifyWritesNothing(t *testing.T) {
	s := newStores(t)
	s.Bucket = bucketAt(t, s.Dir)
	identified, err := s.Verify(t.Context())
	head, _ := s.Log.Head(t.Context())
	if files, _ := os.ReadDir(s.Dir); err != nil || identified || head > 0 || len(files) > 0 {
		t.Errorf("identified %v, head %d, files %v, %v", identified, head, files, err)
	}
}

func TestLogsInMemoryMayReuseABucket(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		must(t, serve(t, Stores{Log: newLog(t), Bucket: bucketAt(t, dir)}))
	}
}

func TestTheIdentityReplays(t *testing.T) {
	s := newStores(t)
	_, err := s.Bind(t.Context(), quiet)
	must(t, err)
	if r, err := audit.Replay(t.Context(), s.Log, audit.Options{}); err != nil || r.Commands != 1 || r.Divergences > 0 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestADamagedRecordIsRefused(t *testing.T) {
	s := used(t)
	must(t, os.WriteFile(filepath.Join(s.Dir, dirRecordFile), []byte("{}"), 0o600))
	if err := serve(t, s); !strings.Contains(fmt.Sprint(err), "deployment.json is damaged") {
		t.Errorf("got %v", err)
	}
}

func FuzzParseRecord(f *testing.F) {
	f.Add(record{ID: newID(), Last: events.Bookmark{Stream: "shard-1", Rev: 2, ID: events.ID{3}, Checksum: 4}, Drops: 5, AtUs: 6}.encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := parseRecord(data)
		if err != nil {
			return
		}
		if again, err := parseRecord(r.encode()); err != nil || again != r {
			t.Errorf("%+v became %+v, %v", r, again, err)
		}
	})
}
