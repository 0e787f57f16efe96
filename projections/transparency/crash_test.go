package transparency

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/tlog"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var errDisk = errors.New("injected disk failure")

// faultyStorage simulates a crash or a disk failure at a chosen write. The failed write leaves a
// random state that a real disk could leave.
type faultyStorage struct {
	*memoryStorage
	dies bool          // if set, all writes after the fault fail too
	intn func(int) int // returns a random n with 0 <= n < bound

	mu   sync.Mutex // guards the fields below
	left int        // steps until the fault
	dead bool
}

func (f *faultyStorage) isDead() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.dead
}

func (f *faultyStorage) repair() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dead = false
}

// fails counts one write step and reports whether it fails.
func (f *faultyStorage) fails() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.left--
	if f.left == 0 && f.dies {
		f.dead = true
	}
	return f.left == 0 || f.dead
}

func (f *faultyStorage) create(files []file) error {
	if f.isDead() {
		return errDisk
	}
	for i := range files {
		if !f.fails() {
			continue
		}
		for _, done := range files[:i+1] { // the directory entries of these files were not synced
			switch f.intn(4) {
			case 0: // the file is missing
			case 1:
				f.memoryStorage.replace(done.name, done.data[:f.intn(len(done.data))])
			case 2:
				f.memoryStorage.replace(done.name, make([]byte, len(done.data)))
			default:
				f.memoryStorage.replace(done.name, done.data)
			}
		}
		return errDisk
	}
	return f.memoryStorage.create(files)
}

func (f *faultyStorage) replace(name string, data []byte) error {
	if f.isDead() {
		return errDisk
	}
	if !f.fails() {
		return f.memoryStorage.replace(name, data)
	}
	if f.intn(2) == 0 {
		f.memoryStorage.replace(name, data)
	}
	return errDisk
}

func (f *faultyStorage) extend(name string, at int64, data []byte) error {
	if f.isDead() {
		return errDisk
	}
	if !f.fails() {
		return f.memoryStorage.extend(name, at, data)
	}
	switch n := f.intn(len(data) + 1); f.intn(4) {
	case 0: // nothing was written
	case 1:
		f.memoryStorage.extend(name, at, data[:n])
	case 2: // the file grew, but its blocks were not written
		f.memoryStorage.extend(name, at, append(bytes.Clone(data[:n]), make([]byte, len(data)-n)...))
	default:
		f.memoryStorage.extend(name, at, data)
	}
	return errDisk
}

func (f *faultyStorage) remove(name string) error {
	if f.fails() {
		return errDisk
	}
	return f.memoryStorage.remove(name)
}

// signatures records every signed root that a test has observed, by tree size.
type signatures map[int64]tlog.Hash

func (s signatures) record(t *rapid.T, tree *Tree) {
	seen := tree.Kept()
	if signed, err := tree.Latest(); err == nil {
		c, err := OpenCheckpoint(signed, public(testKey(1)))
		if err != nil {
			t.Fatal(err)
		}
		seen = append(seen, Kept{Checkpoint: c})
	}
	for _, k := range seen {
		if root, ok := s[k.Checkpoint.Size]; ok && root != k.Checkpoint.Root {
			t.Fatalf("two roots signed for %d leaves", k.Checkpoint.Size)
		}
		s[k.Checkpoint.Size] = k.Checkpoint.Root
	}
}

// openManual opens a tree that never writes or signs in the background.
func openManual(dir storage, log Log) (*Tree, error) {
	return Open(context.Background(), "", log, testKey(1), Options{storage: dir, SignEvery: 1 << 40, SignAfter: 1 << 60, Logger: quiet})
}

// abandon closes a tree without writing anything, as a crash would.
func abandon(tree *Tree) {
	tree.mu.Lock()
	tree.stopped = errDisk
	tree.mu.Unlock()
	tree.Close()
}

// The test crashes the tree repeatedly at random write steps. Each restart must resume without a
// gap and keep the published checkpoints, and the final tree must match the log.
func TestCrashes(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	want := new(referenceTree)
	s := newSliceLog(2600)
	for _, r := range s.records {
		want.add(t, LeafHash(r))
	}
	rapid.Check(t, func(rt *rapid.T) {
		intn := func(n int) int { return rapid.IntRange(0, n-1).Draw(rt, "dice") }
		disk, seen := newMemoryStorage(), signatures{}
		lives := rapid.IntRange(1, 5).Draw(rt, "lives")
		for life := range lives + 1 {
			f := &faultyStorage{memoryStorage: disk, left: rapid.IntRange(1, 25).Draw(rt, "steps"), dies: rapid.Bool().Draw(rt, "dies"), intn: intn}
			if life == lives {
				f.left = 0 // the last run has no fault
			}
			tree, err := openManual(f, s)
			if err != nil {
				rt.Fatal(err)
			}
			seen.record(rt, tree)
			if n := len(seen); n > 0 {
				if _, err := tree.Latest(); err != nil {
					rt.Fatalf("no checkpoint is published after the restart, but %d were before", n)
				}
			}
			for steps := rapid.IntRange(1, 6).Draw(rt, "batches"); steps > 0 && !f.isDead(); steps-- {
				if err := s.applyTo(t, tree, min(len(s.records), int(tree.Position())+1+intn(700))); err != nil {
					rt.Fatal(err)
				}
				if intn(3) > 0 {
					_, err = tree.Sign(context.Background())
					if err != nil && !errors.Is(err, errDisk) {
						rt.Fatal(err)
					}
				}
				seen.record(rt, tree)
			}
			if err := tree.Err(); err != nil {
				rt.Fatal(err)
			}
			if life < lives {
				abandon(tree)
				continue
			}
			if err := s.applyTo(t, tree, len(s.records)); err != nil {
				rt.Fatal(err)
			}
			k, err := tree.Sign(context.Background())
			if err != nil || k.Checkpoint.Size != want.size || k.Checkpoint.Root != want.root(t, want.size) {
				rt.Fatalf("final checkpoint: %+v, %v", k.Checkpoint, err)
			}
			seen.record(rt, tree)
			abandon(tree)
		}
		for size, root := range seen {
			if root != want.root(t, size) {
				rt.Fatalf("the root signed for %d leaves does not match the log", size)
			}
		}
		if r := report(t, s, disk); !r.Clean() {
			rt.Fatalf("%+v", r)
		}
	})
}

// If a signed record changes while the process is down, the tree must refuse to sign, whatever else
// in its directory is damaged. It must also preserve the tiles that identify the record.
func TestNeverSignsAFork(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		s := newSliceLog(rapid.IntRange(1, 1500).Draw(rt, "records"))
		n := len(s.records)
		signed := rapid.IntRange(1, n).Draw(rt, "signed")
		m := signedTree(t, s, signed)
		bad := s.clone()
		// With an intact directory, Open rereads only the last tile's records, so change one of
		// those. With a damaged directory, any record will do.
		i := rapid.IntRange(0, signed-1).Draw(rt, "record")
		damage := rapid.SampledFrom([]string{"none", edgeFile, positionsFile, "all tiles"}).Draw(rt, "damage")
		if damage == "none" || damage == positionsFile && n < 256 {
			damage = "none"
			i = rapid.IntRange((n-1)&^255, n-1).Draw(rt, "record at the end")
		}
		bad.records[i].Data[0]++
		switch damage {
		case "none":
		case "all tiles":
			for name := range m.files {
				if strings.HasPrefix(name, "tile/") || name == edgeFile {
					delete(m.files, name)
				}
			}
		default:
			m.files[damage] = m.files[damage][:len(m.files[damage])/2]
		}
		before := map[string][]byte{}
		for k, v := range m.files {
			before[k] = bytes.Clone(v)
		}
		tree, err := openManual(m, bad)
		if err != nil {
			rt.Fatal(err)
		}
		defer tree.Close()
		if i >= signed { // a change to an unsigned record is accepted
			if err := tree.Err(); err != nil {
				rt.Fatal(err)
			}
			return
		}
		if err := tree.Err(); !errors.Is(err, ErrHistory) {
			rt.Fatalf("record %d of %d changed, %d signed, damage %s: %v", i, n, signed, damage, err)
		}
		if err := tree.Apply(context.Background(), []events.Record{{Stream: "x", Pos: 9999}}, 9999); !errors.Is(err, ErrHistory) {
			rt.Fatalf("Apply: %v, want ErrHistory", err)
		}
		if _, err := tree.Sign(context.Background()); !errors.Is(err, ErrHistory) {
			rt.Fatalf("Sign: %v, want ErrHistory", err)
		}
		if err := tree.Close(); err != nil {
			rt.Fatal(err)
		}
		for k, v := range before {
			if !bytes.Equal(m.files[k], v) {
				rt.Fatalf("%s was modified", k)
			}
		}
		// Once the log is restored, a rebuild succeeds.
		again, err := openManual(m, s)
		if err != nil {
			rt.Fatal(err)
		}
		if err := again.Reset(context.Background()); err != nil {
			rt.Fatal(err)
		}
		if err := s.applyTo(t, again, n); err != nil {
			rt.Fatal(err)
		}
		if _, err := again.Sign(context.Background()); err != nil {
			rt.Fatal(err)
		}
		abandon(again)
		if r := report(t, s, m); !r.Clean() || r.Signed != int64(n) {
			rt.Fatalf("%+v", r)
		}
	})
}

func TestForeignLogAndKey(t *testing.T) {
	s := newSliceLog(600)
	m := signedTree(t, s, 600)
	other := newSliceLog(900)
	for i := range other.records {
		other.records[i].Stream = "other"
	}
	for name, log := range map[string]Log{"foreign": other, "empty": new(sliceLog), "shorter": &sliceLog{records: s.records[:599]}} {
		tree, err := openManual(m, log)
		if err != nil {
			t.Fatal(err)
		}
		if err := tree.Err(); !errors.Is(err, ErrHistory) {
			t.Errorf("%s log: %v", name, err)
		}
		if _, err := tree.Latest(); err != nil {
			t.Errorf("%s log: the published checkpoint is gone: %v", name, err)
		}
		tree.Close()
	}
	tree, err := Open(t.Context(), "", s, testKey(2), Options{storage: m, Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	if err := tree.Err(); !errors.Is(err, ErrSignature) {
		t.Errorf("other key: %v", err)
	}
	if _, err := tree.Sign(t.Context()); !errors.Is(err, ErrSignature) {
		t.Errorf("signed with another key: %v", err)
	}
}

// A damaged tile is rebuilt when it is needed, and is written back to storage.
func TestDamagedTilesAreRepaired(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	const n = 256*256 + 300
	s := newSliceLog(n)
	for name, damage := range map[string]func(m *memoryStorage, name string){
		"flipped": func(m *memoryStorage, name string) { m.files[name][9] ^= 1 },
		"torn":    func(m *memoryStorage, name string) { m.files[name] = m.files[name][:33] },
		"missing": func(m *memoryStorage, name string) { delete(m.files, name) },
	} {
		m := signedTree(t, s, n)
		tree, err := openManual(m, s)
		if err != nil {
			t.Fatal(err)
		}
		tiles := []string{tileName(0, 0), tileName(0, 255), tileName(1, 0)}
		want := map[string][]byte{}
		for _, tile := range tiles {
			want[tile] = bytes.Clone(m.files[tile])
			damage(m, tile)
		}
		for _, index := range []int64{0, 65535, n - 1} {
			p, signed, err := tree.Prove(t.Context(), index)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if err := VerifyInclusion(signed, public(testKey(1)), s.records[index], p); err != nil {
				t.Errorf("%s: leaf %d: %v", name, index, err)
			}
		}
		for _, tile := range tiles {
			if !bytes.Equal(m.files[tile], want[tile]) {
				t.Errorf("%s: %s was not restored", name, tile)
			}
		}
		if err := tree.Err(); err != nil {
			t.Error(err)
		}
		// A damaged tile cannot be repaired if its records have changed.
		damage(m, tiles[0])
		tree.cache.Purge()
		s.records[3].Data[0]++
		if _, _, err := tree.Prove(t.Context(), 3); !errors.Is(err, ErrHistory) || !errors.Is(tree.Err(), ErrHistory) {
			t.Errorf("%s: repair from a changed log returned %v, want ErrHistory", name, err)
		}
		s.records[3].Data[0]--
		tree.Close()
	}
}

// While writes fail, leaves accumulate in memory up to MaxPending. Apply then fails until the disk
// recovers.
func TestFullDisk(t *testing.T) {
	s := newSliceLog(2000)
	f := &faultyStorage{memoryStorage: newMemoryStorage(), dead: true}
	tree, err := Open(t.Context(), "", s, testKey(1), Options{storage: f, SignEvery: 64, SignAfter: time.Millisecond, MaxPending: 500, Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.applyTo(t, tree, 2000); !errors.Is(err, errDisk) {
		t.Fatalf("applying beyond MaxPending returned %v, want the disk error", err)
	}
	if at := tree.Position(); at < 400 || at > 500 {
		t.Errorf("stopped at %d", at)
	}
	f.repair()
	if err := s.applyTo(t, tree, 2000); err != nil {
		t.Fatal(err)
	}
	if err := tree.Close(); err != nil {
		t.Fatal(err)
	}
	if r := report(t, s, f.memoryStorage); !r.Clean() || r.Signed != 2000 {
		t.Errorf("%+v", r)
	}
}
