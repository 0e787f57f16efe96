package blobs

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func openDir(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(t.Context(), dir, Options{})
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// putOld puts a blob, backdates it by two hours, and returns its reference and file name.
func putOld(t *testing.T, s *Store, data []byte) (Ref, string) {
	t.Helper()
	ref, err := s.Put(t.Context(), data)
	must(t, err)
	file, old := s.backend.dir.path(Key(ref.Sum)), time.Now().Add(-2*time.Hour)
	must(t, os.Chtimes(file, old, old))
	return ref, file
}

func keepNone([32]byte) bool { return false }

func TestPutRestoresBlobSweptByAnotherProcess(t *testing.T) {
	dir, data := t.TempDir(), content(1, 100)
	server, sweeper := openDir(t, dir), openDir(t, dir)
	ref, _ := putOld(t, server, data)
	if done, err := sweeper.Sweep(t.Context(), keepNone, time.Hour); err != nil || done.Removed != 1 {
		t.Fatalf("Sweep = %+v, %v; want 1 removed", done, err)
	}
	_, err := server.Put(t.Context(), data)
	must(t, err)
	_, err = sweeper.Get(t.Context(), ref.Sum, 100)
	must(t, err)
}

// TestAnAcknowledgedBlobSurvivesASweep resets the age of an old blob after the sweep has listed it,
// and checks that the sweep keeps the blob.
func TestAnAcknowledgedBlobSurvivesASweep(t *testing.T) {
	data := content(1, 100)
	for name, acknowledge := range map[string]func(*Store, Ref) error{
		"put":   func(s *Store, _ Ref) error { _, err := s.Put(t.Context(), data); return err },
		"renew": func(s *Store, ref Ref) error { _, err := s.Renew(t.Context(), ref.Sum); return err },
	} {
		dir := t.TempDir()
		server, sweeper := openDir(t, dir), openDir(t, dir)
		ref, _ := putOld(t, server, data)
		done, err := sweeper.Sweep(t.Context(), func([32]byte) bool {
			must(t, acknowledge(server, ref))
			return false
		}, time.Hour)
		if err != nil || done.Removed != 0 {
			t.Errorf("%s: %+v, %v", name, done, err)
		}
		if _, err := server.Get(t.Context(), ref.Sum, 100); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSweepRestoresFileOfInterruptedSweep(t *testing.T) {
	s := openDir(t, t.TempDir())
	ref, file := putOld(t, s, content(1, 100))
	must(t, os.Rename(file, file+".x"+sweptSuffix))
	_, err := s.Sweep(t.Context(), func([32]byte) bool { return true }, time.Hour)
	must(t, err)
	_, err = s.Get(t.Context(), ref.Sum, 100)
	must(t, err)
	if names, _ := filepath.Glob(file + "*"); len(names) != 1 {
		t.Errorf("files = %q, want only the blob", names)
	}
}
