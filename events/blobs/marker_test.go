package blobs

import (
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestAnAbsentDirectoryIsUnavailableUntilItReturns(t *testing.T) {
	for name, replace := range map[string]func(dir string) error{
		"missing":     func(string) error { return nil },
		"empty mount": func(dir string) error { return os.Mkdir(dir, 0o700) },
		"a file":      func(dir string) error { return os.WriteFile(dir, nil, 0o600) },
		"another bucket": func(dir string) error {
			return errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "owner"), []byte("b"), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, dir := t.Context(), filepath.Join(t.TempDir(), "blobs")
			s := openDir(t, dir)
			must(t, s.WriteMarker(ctx, "owner", []byte("a")))
			s.RequireMarker("owner", []byte("a"))
			ref, err := s.Put(ctx, content(1, 100))
			must(t, err)

			must(t, os.Rename(dir, dir+".away"))
			must(t, replace(dir))
			errs := map[string]error{"check": s.Check(ctx)}
			_, errs["put again"] = s.Put(ctx, content(1, 100))
			_, errs["put"] = s.Put(ctx, content(2, 100))
			_, errs["get"] = s.Get(ctx, ref.Sum, 100)
			_, _, errs["open"] = s.Open(ctx, ref.Sum)
			_, errs["has"] = s.Has(ctx, ref.Sum)
			_, errs["renew"] = s.Renew(ctx, ref.Sum)
			for call, err := range errs {
				if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrNotFound) {
					t.Errorf("%s: %v", call, err)
				}
			}
			if got, want := s.Failures(), (Failures{Reads: 4, Writes: 2}); got != want {
				t.Errorf("failures: got %+v, want %+v", got, want)
			}
			if written, _ := filepath.Glob(filepath.Join(dir, "??")); len(written) > 0 {
				t.Errorf("written to the wrong directory: %q", written)
			}

			must(t, errors.Join(os.RemoveAll(dir), os.Rename(dir+".away", dir)))
			must(t, s.Check(ctx))
			_, err = s.Get(ctx, ref.Sum, 100)
			must(t, err)
			if _, err := s.Get(ctx, [32]byte{1}, 100); !errors.Is(err, ErrNotFound) {
				t.Errorf("Get of a blob that was never put: got %v, want ErrNotFound", err)
			}
		})
	}
}

func TestCheckFailsWhileWritesFail(t *testing.T) {
	ctx, dir, data := t.Context(), t.TempDir(), content(1, 100)
	s := openDir(t, dir)
	// Permissions do not stop root, so these two names are blocked instead.
	blobDir, testFile := filepath.Join(dir, Key(sha256.Sum256(data))[:2]), filepath.Join(dir, writeTestMarker)
	must(t, errors.Join(os.WriteFile(blobDir, nil, 0o600), os.MkdirAll(filepath.Join(testFile, "x"), 0o700)))
	_, err := s.Put(ctx, data)
	if checkErr := s.Check(ctx); !errors.Is(err, ErrUnavailable) || !errors.Is(checkErr, ErrUnavailable) {
		t.Errorf("put: %v; check: %v", err, checkErr)
	}
	must(t, errors.Join(os.Remove(blobDir), os.RemoveAll(testFile)))
	must(t, s.Check(ctx))
}
