package blobs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// spoil applies harm to every object that contains the blob.
func spoil(t *testing.T, s *Store, b events.Blob, harm func([]byte) []byte) {
	t.Helper()
	objects, err := s.backend.list(t.Context(), "")
	must(t, err)
	for _, obj := range objects {
		data, err := s.backend.bucket.ReadAll(t.Context(), obj.Key)
		must(t, err)
		if bytes.Contains(data, b.Data()) {
			must(t, s.backend.write(t.Context(), obj.Key, bytes.NewReader(harm(data)), ""))
		}
	}
}

func flipLast(data []byte) []byte {
	data[len(data)-1] ^= 1
	return data
}

func readThrough(t *testing.T, s *Store, b events.Blob) ([]byte, error) {
	r, _, err := s.Open(t.Context(), b.Sum())
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func TestDamagedBlobIsAbsentForEveryProcessUntilItIsPutAgain(t *testing.T) {
	harms := map[string]func([]byte) []byte{
		"flipped": flipLast,
		"cut":     func(data []byte) []byte { return data[:len(data)/2] },
		"emptied": func([]byte) []byte { return nil },
	}
	places := map[string][]events.Blob{
		"large object": numbered(1, 1, 100_000), "small object": numbered(1, 1, 64), "pack": numbered(1, 2, 64),
	}
	for how, harm := range harms {
		for place, all := range places {
			t.Run(how+" "+place, func(t *testing.T) {
				withSharedBucket(t, func(t *testing.T, open func() *Store) {
					reader, other, b := open(), open(), all[len(all)-1]
					must(t, open().PutAll(t.Context(), all))
					spoil(t, reader, b, harm)
					if got, err := readThrough(t, reader, b); !errors.Is(err, ErrCorrupt) || len(got) == len(b.Data()) {
						t.Errorf("read %d bytes: %v", len(got), err)
					}
					if has, err := other.Has(t.Context(), b.Sum()); has || err != nil {
						t.Errorf("Has: %t, %v", has, err)
					}
					if _, err := other.Renew(t.Context(), b.Sum()); !errors.Is(err, ErrNotFound) {
						t.Errorf("Renew: %v", err)
					}
					must(t, other.PutAll(t.Context(), append(numbered(9, 1, 64), b))) // A small blob goes into a pack.
					_, err := readThrough(t, reader, b)
					must(t, err)
					wantStored(t, reader, []events.Blob{b})
				})
			})
		}
	}
}

func TestPutReplacesDamagedFileThatNobodyHasRead(t *testing.T) {
	s, all := openDir(t, t.TempDir()), numbered(1, 1, 100_000)
	must(t, s.PutAll(t.Context(), all))
	spoil(t, s, all[0], flipLast)
	must(t, s.PutAll(t.Context(), all))
	wantStored(t, s, all)
}

func TestDamageMarkEndsWithItsBlobOrItsRepair(t *testing.T) {
	dir, all := t.TempDir(), numbered(1, 3, 100_000)
	s := openDir(t, dir)
	must(t, s.PutAll(t.Context(), all))
	for _, b := range all {
		spoil(t, s, b, flipLast)
		if _, err := readThrough(t, s, b); !errors.Is(err, ErrCorrupt) {
			t.Fatal(err)
		}
	}
	erased, swept, restored := all[0], all[1], all[2]
	must(t, s.Delete(t.Context(), erased.Sum()))
	must(t, os.WriteFile(s.backend.dir.path(Key(restored.Sum())), restored.Data(), 0o600))
	_, err := s.Size(t.Context(), restored.Sum())
	must(t, err)
	age(t, dir)
	_, err = s.Sweep(t.Context(), func(sum [32]byte) bool { return sum != swept.Sum() }, time.Minute)
	must(t, err)
	if files := filesIn(t, dir); len(files) != 1 {
		t.Errorf("only the restored blob must remain: %v", files)
	}
}
