package pebblelog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// randomBlob returns content that does not compress, and can therefore be found in files.
func randomBlob(rng *rand.Rand, size int) events.Blob {
	data := make([]byte, size)
	fillRandom(rng, data)
	return events.NewBlob(data)
}

func sumsOf(all ...events.Blob) (sums [][32]byte) {
	for _, b := range all {
		sums = append(sums, b.Sum())
	}
	return sums
}

// filesWith returns the files below dir that contain a part of one of the blobs.
func filesWith(t *testing.T, fs vfs.FS, dir string, all ...events.Blob) (found []string) {
	t.Helper()
	names, err := fs.List(dir)
	must(t, err)
	for _, name := range names {
		name = filepath.Join(dir, name)
		if info, err := fs.Stat(name); err == nil && info.IsDir() {
			found = append(found, filesWith(t, fs, name, all...)...)
			continue
		}
		file, err := fs.Open(name)
		if errors.Is(err, os.ErrNotExist) { // Pebble has deleted it meanwhile.
			continue
		}
		must(t, err)
		data, err := io.ReadAll(file)
		must(t, errors.Join(err, file.Close()))
		if slices.ContainsFunc(all, func(b events.Blob) bool {
			return bytes.Contains(data, b.Data()[:16]) || bytes.Contains(data, b.Data()[len(b.Data())-16:])
		}) {
			found = append(found, name)
		}
	}
	return found
}

func wantErased(t *testing.T, l *Log, all ...events.Blob) {
	t.Helper()
	if found := filesWith(t, l.opts.fs, l.dir, all...); len(found) > 0 {
		t.Fatalf("erased content remains in %v", found)
	}
	for _, b := range all {
		if _, err := l.Staged(t.Context(), b.Sum()); !errors.Is(err, events.ErrNotFound) {
			t.Fatalf("Staged of an erased blob: %v", err)
		}
	}
}

func wantStaged(t *testing.T, l *Log, all ...events.Blob) {
	t.Helper()
	for _, b := range all {
		if got, err := l.Staged(t.Context(), b.Sum()); err != nil || !bytes.Equal(got, b.Data()) {
			t.Fatalf("Staged of a blob that was kept: %d bytes, %v", len(got), err)
		}
	}
}

// appendWith stages blobs and appends an event.
func appendWith(t *testing.T, l *Log, all ...events.Blob) {
	t.Helper()
	for _, b := range all {
		must(t, l.Stage(t.Context(), b))
	}
	_, err := l.Append(t.Context(), "s", events.Any, eventstest.Draft("A"))
	must(t, err)
}

func archiveAll(t *testing.T, l *Log) {
	t.Helper()
	_, err := l.Archive(t.Context(), time.Now().Add(time.Hour))
	must(t, err)
}

func TestEraseReachesLinkedArchivesButNotBackups(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	rng, dir, elsewhere, backup := rand.New(rand.NewPCG(1, 1)), t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "copy")
	secret, kept := randomBlob(rng, 100), randomBlob(rng, 100)
	for range 3 { // A small blob is written again after each restart.
		l := open(t, dir, Options{})
		appendWith(t, l, secret, kept)
		archiveAll(t, l)
		must(t, l.Close())
	}
	for i, name := range []string{filepath.Join(archiveDir, "1-1"), filepath.Join(archiveDir, "2-2", segmentName(3))} {
		moved := filepath.Join(elsewhere, fmt.Sprint(i))
		must(t, errors.Join(os.Rename(filepath.Join(dir, name), moved), os.Symlink(moved, filepath.Join(dir, name))))
	}
	l := open(t, dir, Options{})
	defer l.Close()
	appendWith(t, l, secret)
	before := readEveryWay(t, l)
	if found := filesWith(t, vfs.Default, dir, secret); len(found) != 4 {
		t.Fatalf("the blob must begin with four copies: %v", found)
	}
	must(t, l.Backup(t.Context(), backup))
	must(t, l.EraseStaged(t.Context(), sumsOf(secret)))
	wantErased(t, l, secret)
	wantStaged(t, l, kept)
	if found := filesWith(t, vfs.Default, elsewhere, secret); len(found) > 0 || !reflect.DeepEqual(readEveryWay(t, l), before) {
		t.Errorf("the events have changed, or content remains in %v", found)
	}
	must(t, errors.Join(l.Backup(t.Context(), backup+"2"), l.Close()))
	for dir, blobs := range map[string]uint64{dir: 1, backup: 2, backup + "2": 1} {
		if rep, err := Fsck(dir); err != nil || rep.Blobs != blobs {
			t.Errorf("Fsck(%s) = %+v, %v; want %d blobs", dir, rep, err, blobs)
		}
	}
}

func TestEraseNamesAnArchiveThatItCannotWrite(t *testing.T) {
	t.Parallel()
	var readOnly atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if readOnly.Load() && strings.Contains(op.Path, "1-1") && (op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpRemove) {
			return os.ErrPermission
		}
		return nil
	}))
	l, rng := open(t, "log", Options{fs: fs}), rand.New(rand.NewPCG(1, 1))
	defer l.Close()
	archived, recent, other := randomBlob(rng, 100), randomBlob(rng, 100), randomBlob(rng, 100)
	appendWith(t, l, archived)
	archiveAll(t, l)
	appendWith(t, l, recent, other)
	readOnly.Store(true)
	must(t, l.EraseStaged(t.Context(), sumsOf(other)))
	if err := l.EraseStaged(t.Context(), sumsOf(archived, recent)); err == nil || !strings.Contains(err.Error(), filepath.Join(archiveDir, "1-1")) {
		t.Errorf("the error must name the archive: %v", err)
	}
	wantErased(t, l, recent, other)
	readOnly.Store(false)
	must(t, l.EraseStaged(t.Context(), sumsOf(archived)))
	wantErased(t, l, archived)
}

func TestEraseReadsAndReplacesOnlyTheSegmentsOfItsBlobs(t *testing.T) {
	t.Parallel()
	var read, created sync.Map
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch {
		case !isSegment(op.Path):
		case op.Kind == errorfs.OpCreate:
			created.Store(filepath.Base(op.Path), true)
		case op.Kind == errorfs.OpFileReadAt && op.Offset > 0:
			read.Store(filepath.Base(op.Path), true)
		}
		return nil
	}))
	l, rng := open(t, "log", Options{fs: fs}), rand.New(rand.NewPCG(1, 1))
	var all []events.Blob
	for range 5 {
		all = append(all, randomBlob(rng, 100))
		appendWith(t, l, all[len(all)-1])
		must(t, l.seq.rollSegment(t.Context()))
	}
	must(t, errors.Join(l.EraseStaged(t.Context(), sumsOf(all[0])), l.Close()))
	l = open(t, "log", Options{fs: fs})
	defer l.Close()
	read.Clear()
	created.Clear()
	must(t, l.EraseStaged(t.Context(), sumsOf(all[0], all[2])))
	for name := range read.Range {
		if name != segmentName(3) && name.(string) < segmentName(6) { // The newest segments have no summary yet.
			t.Errorf("%s was read", name)
		}
	}
	for name := range created.Range {
		if name != segmentName(3)+tempSuffix && name != segmentName(7)+tempSuffix { // A restart begins a segment.
			t.Errorf("%s was created", name)
		}
	}
	wantErased(t, l, all[0], all[2])
}

func TestEraseNoticesARestoredSegment(t *testing.T) {
	t.Parallel()
	dir, secret := t.TempDir(), randomBlob(rand.New(rand.NewPCG(1, 1)), 100)
	l, name := open(t, dir, Options{}), filepath.Join(dir, segmentDir, segmentName(1))
	appendWith(t, l, secret)
	must(t, errors.Join(l.seq.rollSegment(t.Context()), os.Link(name, name+".saved"), l.EraseStaged(t.Context(), sumsOf(secret)), l.Close()))
	must(t, os.Rename(name+".saved", name))
	l = open(t, dir, Options{})
	defer l.Close()
	must(t, l.EraseStaged(t.Context(), sumsOf(secret)))
	wantErased(t, l, secret)
}

func TestEraseRemovesATornWrite(t *testing.T) {
	t.Parallel()
	dir, secret := t.TempDir(), randomBlob(rand.New(rand.NewPCG(1, 1)), 100)
	l := open(t, dir, Options{})
	appendWith(t, l)
	must(t, errors.Join(l.seq.rollSegment(t.Context()), l.Close()))
	file, err := os.OpenFile(filepath.Join(dir, segmentDir, segmentName(2)), os.O_WRONLY, 0)
	must(t, err)
	_, err = file.WriteAt(secret.Data(), pageSize) // The page with the frame's header was lost.
	must(t, errors.Join(err, file.Close()))
	l = open(t, dir, Options{})
	defer l.Close()
	must(t, l.EraseStaged(t.Context(), sumsOf(secret)))
	wantErased(t, l, secret)
}

func TestReadsAndAppendsContinueDuringErasures(t *testing.T) {
	t.Parallel()
	l, rng := open(t, "log", Options{fs: vfs.NewMem(), segmentBytes: 16 << 10, generationEntries: 16}), rand.New(rand.NewPCG(1, 1))
	defer l.Close()
	const rounds = 60
	kept, secrets := randomBlob(rng, 5000), make(chan events.Blob, rounds)
	appendWith(t, l, kept)
	var others sync.WaitGroup
	others.Go(func() {
		for secret := range secrets {
			if err := l.EraseStaged(t.Context(), sumsOf(secret)); err != nil {
				t.Error(err)
			}
		}
	})
	others.Go(func() {
		for tick, err := range l.Tail(t.Context(), 0, events.Filter{}) {
			if _, staged := l.Staged(t.Context(), kept.Sum()); err != nil || staged != nil {
				t.Error(err, staged)
			}
			if tick.Pos > rounds {
				return
			}
		}
	})
	var all []events.Blob
	for i := range rounds {
		all = append(all, randomBlob(rng, 2000))
		appendWith(t, l, all[i])
		secrets <- all[i]
		readEveryWay(t, l)
	}
	close(secrets)
	others.Wait()
	wantErased(t, l, all...)
}

func FuzzParseSummary(f *testing.F) {
	stamp := []byte("stamp")
	f.Add(summary{torn: true, prefixes: []uint64{1, 2}}.encode(stamp))
	f.Add(summary{}.encode([]byte("other")))
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, ok := parseSummary(b, stamp); ok && !bytes.Equal(s.encode(stamp), b) {
			t.Errorf("%x was parsed as %+v", b, s)
		}
	})
}
