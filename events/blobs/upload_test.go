package blobs

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blocks"
)

func refOf(data []byte) Ref { return Ref{Sum: sha256.Sum256(data), Size: uint64(len(data))} }

func putBlocks(t *testing.T, s *Store, u Upload, data []byte, indices ...uint32) {
	t.Helper()
	for _, i := range indices {
		must(t, s.PutBlock(t.Context(), u, i, blocks.Encode(nil, blocks.At(data, i))))
	}
}

func expectMissing(t *testing.T, s *Store, u Upload, want ...uint32) {
	t.Helper()
	if got, err := s.MissingBlocks(t.Context(), u); err != nil || !slices.Equal(got, want) {
		t.Fatalf("the missing blocks are %v (%v), want %v", got, err, want)
	}
	for _, i := range want {
		if lacks, err := s.LacksBlock(t.Context(), u, i); !lacks || err != nil {
			t.Fatalf("LacksBlock(%d) = %t, %v", i, lacks, err)
		}
	}
}

func expectUploadObjects(t *testing.T, s *Store, want int) {
	t.Helper()
	if objects, err := s.backend.list(t.Context(), uploadPrefix); err != nil || len(objects) != want {
		t.Fatalf("uploads have %d objects (%v), want %d", len(objects), err, want)
	}
}

func TestProcessesShareAnUploadOnlyWithinItsScope(t *testing.T) {
	withSharedBucket(t, func(t *testing.T, open func() *Store) {
		a, b, ctx := open(), open(), t.Context()
		data := content(1, 2*blocks.Size+9)
		u := Upload{Scope: "job", Content: refOf(data)}
		other := Upload{Scope: "another job", Content: u.Content}
		putBlocks(t, a, u, data, 2)
		putBlocks(t, b, u, data, 0)
		expectMissing(t, a, u, 1)
		if err := a.JoinBlocks(ctx, u); !errors.Is(err, ErrIncomplete) {
			t.Fatalf("joining two of three blocks: %v", err)
		}
		putBlocks(t, b, u, data, 1)
		must(t, a.JoinBlocks(ctx, u))
		expectMissing(t, b, u)
		must(t, b.JoinBlocks(ctx, u))
		if got, err := readThrough(t, b, events.NewBlob(data)); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("the joined blob differs (%v)", err)
		}
		expectUploadObjects(t, a, 1)
		expectMissing(t, a, other, 0, 1, 2)
		if err := a.JoinBlocks(ctx, other); !errors.Is(err, ErrIncomplete) {
			t.Errorf("joining without blocks in another scope: %v", err)
		}
		must(t, a.backend.bucket.Delete(ctx, Key(u.Content.Sum)))
		expectMissing(t, a, u, 0, 1, 2)
	})
}

func TestWrongBlocksAreNeverStored(t *testing.T) {
	withSharedBucket(t, func(t *testing.T, open func() *Store) {
		s, ctx := open(), t.Context()
		data := content(1, blocks.Size+9)
		u := Upload{Scope: "job", Content: refOf(data)}
		putBlocks(t, s, u, data, 0, 1)
		must(t, s.backend.write(ctx, u.blockKey(1), bytes.NewReader(make([]byte, 13)), ""))
		if err := s.JoinBlocks(ctx, u); !errors.Is(err, ErrIncomplete) {
			t.Fatalf("joining a block that the disk has damaged: %v", err)
		}
		expectMissing(t, s, u, 1)
		for _, wrong := range []string{"123456789", "no frame"} {
			putBlocks(t, s, u, data, 0)
			must(t, s.PutBlock(ctx, u, 1, []byte(wrong)))
			if err := s.JoinBlocks(ctx, u); !errors.Is(err, ErrMismatch) {
				t.Fatalf("joining the block %q: %v", wrong, err)
			}
			expectMissing(t, s, u, 0, 1)
		}
		if stored, err := s.Has(ctx, u.Content.Sum); stored || err != nil || s.Check(ctx) != nil || s.Failures() != (Failures{}) {
			t.Errorf("stored: %t, %v; failures: %+v", stored, err, s.Failures())
		}
		for _, index := range []uint32{1, 2} {
			if err := s.PutBlock(ctx, u, index, make([]byte, 10)); !errors.Is(err, blocks.ErrInvalid) {
				t.Errorf("ten bytes as block %d: %v", index, err)
			}
		}
	})
}

func TestUploadsExpire(t *testing.T) {
	withSharedBucket(t, func(t *testing.T, open func() *Store) {
		s, ctx := open(), t.Context()
		data := content(1, blocks.Size+9)
		joined := Upload{Scope: "joined", Content: refOf(data)}
		putBlocks(t, s, joined, data, 0, 1)
		must(t, s.JoinBlocks(ctx, joined))
		putBlocks(t, s, Upload{Scope: "abandoned", Content: refOf(data)}, data, 0)
		for _, c := range []struct {
			after   time.Duration
			objects int
		}{{blockLife / 2, 2}, {2 * blockLife, 1}, {2 * joinedLife, 0}} {
			must(t, s.ExpireBlocks(ctx, time.Now().Add(c.after)))
			expectUploadObjects(t, s, c.objects)
		}
		if dirs, err := s.backend.names(ctx, uploadPrefix); len(dirs) > 0 || err != nil {
			t.Errorf("directories remain: %v, %v", dirs, err)
		}
	})
}

func TestFailedSourceIsNoFailureOfTheStore(t *testing.T) {
	forEachStore(t, Options{}, func(t *testing.T, s *Store) {
		broken := errors.New("broken")
		for _, size := range []int{10, 2 * events.MaxStagedBytes} {
			err := s.PutStream(t.Context(), refOf(content(1, size)), func() (io.ReadCloser, error) {
				return io.NopCloser(iotest.ErrReader(broken)), nil
			})
			if !errors.Is(err, broken) || errors.Is(err, ErrUnavailable) {
				t.Errorf("%d bytes: %v", size, err)
			}
		}
	})
}

func TestReaderAtAnOffsetWithholdsTheEndOfADamagedBlob(t *testing.T) {
	withSharedBucket(t, func(t *testing.T, open func() *Store) {
		b := events.NewBlob(content(1, minSkipped+1000))
		_, err := open().PutBlob(t.Context(), b)
		must(t, err)
		readFrom := func(offset int) ([]byte, error) {
			r, _, err := open().OpenAt(t.Context(), b.Sum(), int64(offset))
			if err != nil {
				return nil, err
			}
			defer r.Close()
			return io.ReadAll(r)
		}
		offsets := []int{0, 1, minSkipped, minSkipped + 999}
		for _, offset := range append(offsets, len(b.Data())) {
			if got, err := readFrom(offset); err != nil || !bytes.Equal(got, b.Data()[offset:]) {
				t.Errorf("from %d: %d bytes, %v", offset, len(got), err)
			}
		}
		spoil(t, open(), b, func(data []byte) []byte {
			data[0] ^= 1
			return data
		})
		for _, offset := range offsets {
			if got, err := readFrom(offset); !errors.Is(err, ErrCorrupt) || len(got) == len(b.Data())-offset {
				t.Errorf("from %d of a damaged blob: %d bytes, %v", offset, len(got), err)
			}
		}
	})
}
