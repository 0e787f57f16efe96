package spool

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// memory is a limit. The spool's lock guards it.
type memory struct{ used, limit uint64 }

func (m *memory) TryReserve(n uint64) bool {
	if m.used+n > m.limit {
		return false
	}
	m.used += n
	return true
}

func (m *memory) Unreserve(n uint64) { m.used -= n }

// newSpool returns a spool with limits in blocks, and checks at the end of the test that all its space is free again.
func newSpool(t *testing.T, inMemory, inFiles uint64) *Spool {
	m := &memory{limit: inMemory * blockSize}
	s := New(Config{Memory: m, Dir: t.TempDir(), MaxFiles: inFiles * blockSize})
	t.Cleanup(func() {
		if m.used+s.inFiles+s.unclaimed > 0 || len(s.payloads) > 0 {
			t.Errorf("%d payloads are left, with %d bytes of memory and %d of files (%d unclaimed)",
				len(s.payloads), m.used, s.inFiles, s.unclaimed)
		}
	})
	return s
}

func begin(t *testing.T, s *Spool, blocks uint64, unclaimed bool) *Payload {
	p := s.Begin(blocks*blockSize, unclaimed)
	t.Cleanup(p.Close)
	return p
}

func failure(p *Payload) error {
	p.spool.mu.Lock()
	defer p.spool.mu.Unlock()
	return p.err
}

func write(p *Payload, blocks int) error {
	_, err := p.Write(make([]byte, blocks*blockSize))
	return err
}

func TestPayloadsKeepTheirBytesOrReportTheLoss(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			rng, s := rand.New(rand.NewPCG(seed, 0)), newSpool(t, 3, 20)
			var payloads [6]*Payload
			var want [6][]byte
			for range 300 {
				time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond)
				i := rng.IntN(len(payloads))
				p := payloads[i]
				switch op := rng.IntN(20); {
				case p == nil:
					payloads[i] = begin(t, s, 16, rng.IntN(4) == 0)
					want[i] = nil
				case op == 0 || errors.Is(failure(p), ErrDropped):
					p.Close()
					payloads[i] = nil
				case op == 1:
					payloads[i] = p.Move()
					t.Cleanup(payloads[i].Close)
				case op == 2:
					p.Claim()
				case op < 6:
					got := make([]byte, p.Len())
					if err := p.CopyTo(got); err != nil || !bytes.Equal(got, want[i]) {
						t.Fatalf("seed %d: %d bytes came back for %d: %v", seed, len(got), len(want[i]), err)
					}
				default:
					data := bytes.Repeat([]byte{byte(rng.Uint32()), byte(op), byte(i)}, rng.IntN(blockSize/2))
					want[i] = append(want[i], data...)
					if _, err := p.Write(data); err != nil && !errors.Is(err, ErrDropped) {
						t.Fatalf("seed %d: %v", seed, err)
					}
				}
				if inFiles, _ := s.Usage(); inFiles > s.cfg.MaxFiles {
					t.Fatalf("seed %d: the files have %d bytes", seed, inFiles)
				}
			}
		})
	}
}

func TestFastStartDoesNotProtectAStalledUpload(t *testing.T) {
	for name, c := range map[string]struct {
		sent       int // in blocks, of 100
		reconnects bool
	}{
		"most of it":       {sent: 80},
		"all but its end":  {sent: 100},
		"a resumed upload": {sent: 100, reconnects: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSpool(t, 10, 95)
			hoarder := begin(t, s, 100, false)
			if err := write(hoarder, c.sent); err != nil {
				t.Fatal(err)
			}
			time.Sleep(30 * time.Second)
			steady := begin(t, s, 100, false)
			for range 100 {
				time.Sleep(100 * time.Millisecond)
				if c.reconnects && failure(hoarder) == nil {
					hoarder = hoarder.Move()
					t.Cleanup(hoarder.Close)
				}
				if err := write(steady, 1); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
			}
			if err := failure(hoarder); !errors.Is(err, ErrDropped) {
				t.Errorf("%s: the stalled upload: %v", name, err)
			}
		})
	}
}

func TestNewUploadDoesNotDisplaceOneThatWillFinishSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpool(t, 0, 50)
		steady := begin(t, s, 100, false)
		for range 50 {
			time.Sleep(100 * time.Millisecond)
			if err := write(steady, 1); err != nil {
				t.Fatal(err)
			}
		}
		if err := write(begin(t, s, 100, false), 1); !errors.Is(err, ErrDropped) || failure(steady) != nil {
			t.Errorf("the new upload: %v; the other: %v", err, failure(steady))
		}
	})
}

func TestEqualUploadsFinishAsManyAsFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpool(t, 0, 100)
		var all []*Payload
		for range 20 {
			all = append(all, begin(t, s, 20, false))
		}
		for range 20 {
			time.Sleep(time.Second)
			for _, p := range all {
				_ = write(p, 1)
			}
		}
		if _, dropped := s.Usage(); dropped != 15 {
			t.Errorf("%d of 20 uploads were dropped, although 5 fit", dropped)
		}
	})
}

func TestUnclaimedPayloadsTakeLittleAndYield(t *testing.T) {
	s := newSpool(t, 4, 2*unclaimedShare)
	small, large := begin(t, s, 1, true), begin(t, s, 2, true)
	if err := write(small, 1); err != nil {
		t.Fatal(err)
	}
	if err := write(large, 2); !errors.Is(err, ErrDropped) {
		t.Errorf("beyond their share: %v", err)
	}
	const all = 4 + 2*unclaimedShare
	if err := write(begin(t, s, all, false), all); err != nil || !errors.Is(failure(small), ErrDropped) {
		t.Errorf("the claimed payload: %v; the unclaimed one: %v", err, failure(small))
	}
}

func TestFilesLeaveHalfOfTheSpareDisk(t *testing.T) {
	s := newSpool(t, 0, 100)
	s.cfg.SpareDisk = func() int64 {
		inFiles, _ := s.Usage()
		return 10*blockSize - int64(inFiles)
	}
	p := begin(t, s, 6, false)
	for range 5 {
		if err := write(p, 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := write(p, 1); !errors.Is(err, ErrDropped) {
		t.Errorf("the sixth block: %v", err)
	}
}

func TestFailedWriteEndsThePayload(t *testing.T) {
	s := newSpool(t, 1, 10)
	s.cfg.Dir = filepath.Join(s.cfg.Dir, "missing")
	if err := write(begin(t, s, 2, false), 2); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}

func TestNewRemovesOnlyItsOwnLeftovers(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"shardy-upload-1", "other"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	New(Config{Dir: dir})
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 || left[0].Name() != "other" {
		t.Errorf("%v are left: %v", left, err)
	}
}
