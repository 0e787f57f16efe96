package transparency

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// gappedLog is a log from which a test can drop any records. The record of leaf i has the position stride*(i+1).
type gappedLog struct {
	whole     *sliceLog // every leaf, as a backup has them
	stride    int64
	dropped   map[int64]bool
	cuts      []int64         // the sizes at which gaps are cut
	remaining []events.Record // with gaps
	base      *eventv1.HistoryBase
	onRead    func(events.Position) // if not nil, ReadAll calls it after each record
}

func newGappedLog(n int) *gappedLog {
	l := &gappedLog{whole: new(sliceLog), stride: 1, dropped: map[int64]bool{}}
	l.grow(n)
	return l
}

func (l *gappedLog) size() int64 { return int64(len(l.whole.records)) }

func (l *gappedLog) grow(n int) {
	for range n {
		i := len(l.whole.records)
		l.whole.records = append(l.whole.records, events.Record{Draft: draft(i), Stream: fmt.Sprintf("job-%026d", i/10), Rev: uint64(i % 10)})
	}
	l.update()
}

// update derives the remaining records.
func (l *gappedLog) update() {
	l.whole.renumber()
	l.remaining = nil
	for i := int64(0); i < l.size(); i++ {
		r := l.whole.records[i]
		if first := i; l.dropped[i] {
			for l.dropped[i+1] {
				i++
			}
			g := gapOf(l.whole, first, i+1, l.cuts...)
			r = (&events.Gap{Data: encode(g.Message())}).Record(max(1, l.base.GetNumber()))
		}
		r.Pos = events.Position(l.stride * (i + 1))
		l.remaining = append(l.remaining, r)
	}
}

// mark drops the leaves from first up to end, apart from announcements, without announcing that.
func (l *gappedLog) mark(first, end int64) {
	for i := first; i < end; i++ {
		if l.whole.records[i].Stream != horizonStream {
			l.dropped[i] = true
		}
	}
	l.update()
}

var horizonDate = time.Date(2020, time.March, 1, 0, 0, 0, 0, time.UTC)

// announce appends the fact and sets the base for the marked leaves, after edit, which may be nil, has changed the fact.
func (l *gappedLog) announce(size int64, edit func(*eventv1.HorizonMoved)) {
	m := &eventv1.HorizonMoved{
		AtUs: horizonDate.AddDate(0, 0, 30).UnixMicro(), BeforeUs: horizonDate.UnixMicro(), KeepMs: 30 * 24 * 3600 * 1000,
		Size: uint64(size), Dropped: uint64(len(l.dropped)), Backup: "s3://backups",
	}
	if edit != nil {
		edit(m)
	}
	r := events.Record{Draft: events.Draft{Type: typeHorizonMoved, Data: encode(m)}, Stream: horizonStream, Rev: l.base.GetNumber()}
	l.whole.records = append(l.whole.records, r)
	l.base = &eventv1.HistoryBase{Number: r.Rev + 1, Size: m.Size, BeforeUs: m.BeforeUs, Dropped: m.Dropped, KeepMs: m.KeepMs, Backup: m.Backup}
	l.update()
}

// drop drops the leaves from first up to end, and puts the horizon at end.
func (l *gappedLog) drop(first, end int64) {
	l.mark(first, end)
	l.announce(end, nil)
}

// ReadAll sees a drop that happens meanwhile, as a log without snapshots does.
func (l *gappedLog) ReadAll(_ context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for at := after; ; {
			i, _ := slices.BinarySearchFunc(l.remaining, at+1, func(r events.Record, p events.Position) int { return int(r.Pos) - int(p) })
			if i == len(l.remaining) {
				return
			}
			r := l.remaining[i]
			at = r.Pos
			if f.Match(r.Stream, r.Type) && !yield(r, nil) {
				return
			}
			if l.onRead != nil {
				l.onRead(at)
			}
		}
	}
}

func (l *gappedLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	records := l.remaining
	if stream == events.BaseStream && l.base != nil {
		records = []events.Record{events.BaseRecord(l.base.Number, 0, encode(l.base))}
	}
	if !slices.ContainsFunc(records, func(r events.Record) bool { return r.Stream == stream }) {
		return func(yield func(events.Record, error) bool) { yield(events.Record{}, events.ErrNotFound) }
	}
	return (&sliceLog{records: records}).Read(ctx, stream, span)
}

func (l *gappedLog) Head(context.Context) (events.Position, error) {
	return events.Position(l.stride * l.size()), nil
}

func referenceOf(t testing.TB, s *sliceLog) *referenceTree {
	want := new(referenceTree)
	for _, r := range s.records {
		want.add(t, LeafHash(r))
	}
	return want
}

// fataler is the part of testing.T that rapid.T has too.
type fataler interface {
	Helper()
	Fatalf(string, ...any)
}

func must(t fataler, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v", err)
	}
}

// follow applies the rest of the log, signs it, and removes the tiles that are due.
func follow(t testing.TB, tree *Tree, log Log) (Kept, error) {
	var batch []events.Record
	for r, err := range log.ReadAll(t.Context(), tree.Position(), tree.Filter()) {
		must(t, err)
		batch = append(batch, r)
	}
	for part := range slices.Chunk(batch, 100) {
		if err := tree.Apply(t.Context(), part, part[len(part)-1].Pos); err != nil {
			return Kept{}, err
		}
	}
	k, err := tree.Sign(t.Context())
	for more := err == nil; more; {
		tree.mu.Lock()
		more, err = tree.pruneTiles()
		tree.mu.Unlock()
	}
	return k, err
}

// signedLog returns a log and its open tree, which has checkpoints at the given sizes. Gaps are cut at those.
func signedLog(t *testing.T, sizes ...int64) (*gappedLog, *Tree, *memoryStorage) {
	l, disk := newGappedLog(0), newMemoryStorage()
	tree := reopen(t, disk, l)
	for _, size := range sizes {
		l.grow(int(size - l.size()))
		_, err := follow(t, tree, l)
		must(t, err)
	}
	l.cuts = sizes
	return l, tree, disk
}

func reopen(t *testing.T, disk storage, log Log) *Tree {
	tree, err := openManual(disk, log)
	must(t, err)
	t.Cleanup(func() { abandon(tree) })
	return tree
}

func levelZeroTiles(t fataler, disk storage) []string {
	names, err := disk.list("tile/0")
	must(t, err)
	return names
}

// checkProofs compares the proofs of a tree with the whole log.
func checkProofs(t *testing.T, rt *rapid.T, tree *Tree, l *gappedLog, signed []Kept) {
	ctx, latest := t.Context(), signed[len(signed)-1].Checkpoint
	for _, k := range signed {
		p, err := tree.Consistency(ctx, k.Checkpoint.Size, latest.Size)
		must(rt, err)
		must(rt, CheckConsistency(k.Checkpoint, latest, p))
	}
	for range 12 {
		c := rapid.SampledFrom(signed).Draw(rt, "checkpoint").Checkpoint
		i := rapid.Int64Range(0, c.Size-1).Draw(rt, "leaf")
		want := LeafHash(l.whole.records[i])
		index, indexErr := tree.IndexOf(ctx, events.Position(l.stride*(i+1)))
		r, recordErr := tree.Record(ctx, i)
		p, err := tree.ProveAt(ctx, i, c.Size)
		if l.dropped[i] && (!errors.Is(indexErr, ErrGone) || !errors.Is(recordErr, ErrGone)) {
			rt.Fatalf("dropped leaf %d: %v, %v", i, indexErr, recordErr)
		}
		if !l.dropped[i] && (index != i || LeafHash(r) != want) {
			rt.Fatalf("leaf %d is found at %d: %v, %v", i, index, indexErr, recordErr)
		}
		// The tile at the horizon may still have the hash of a dropped leaf.
		if !l.dropped[i] || !errors.Is(err, ErrGone) {
			must(rt, err)
			must(rt, CheckInclusion(c, want, p))
		}
	}
}

func TestDropsPreserveRootsAndProofs(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		l, disk := newGappedLog(0), newMemoryStorage()
		tree, err := openManual(disk, l)
		must(rt, err)
		defer func() { abandon(tree) }()
		var signed []Kept
		var notes [][]byte
		sign := func() {
			k, err := follow(t, tree, l)
			must(rt, err)
			if k.Checkpoint.Size != l.size() || k.Checkpoint.Root != referenceOf(t, l.whole).root(t, l.size()) {
				rt.Fatalf("the checkpoint of %d leaves does not match the whole log of %d", k.Checkpoint.Size, l.size())
			}
			signed = append(signed, k)
			notes = append(notes, k.Signed)
		}
		var horizon int64
		for range rapid.IntRange(1, 4).Draw(rt, "drops") {
			for range rapid.IntRange(1, 2).Draw(rt, "checkpoints") {
				l.grow(rapid.SampledFrom([]int{1, 7, 100, 255, 256, 300, 700}).Draw(rt, "records"))
				sign()
			}
			horizon = l.size() - rapid.Int64Range(0, l.size()-max(horizon, 1)).Draw(rt, "recent leaves")
			sizes, err := tree.SignedSizes(t.Context(), 1, uint64(horizon))
			must(rt, err)
			for _, size := range sizes {
				l.cuts = append(l.cuts, int64(size))
			}
			for range rapid.IntRange(1, 4).Draw(rt, "runs") {
				first := rapid.Int64Range(0, horizon-1).Draw(rt, "first")
				l.mark(first, min(horizon, first+rapid.SampledFrom([]int64{1, 2, 13, 256, 600, 5000}).Draw(rt, "length")))
			}
			l.announce(horizon, nil)
			event := rapid.SampledFrom([]string{"none", "restart", "reset", "lost tiles", "lost edge", "copied log"}).Draw(rt, "event")
			switch event {
			case "reset":
				must(rt, tree.Reset(t.Context()))
			case "lost tiles", "lost edge", "restart", "copied log":
				abandon(tree)
				for name := range disk.files {
					if event == "lost tiles" && strings.HasPrefix(name, "tile/0/") || event == "lost edge" && name == edgeFile {
						delete(disk.files, name)
					}
				}
				if event == "copied log" {
					l.stride++
					l.update()
				}
				tree, err = openManual(disk, l)
				must(rt, err)
				if event == "restart" && tree.Position() == 0 {
					rt.Fatalf("a restart has discarded the tree")
				}
			}
			sign()
			checkProofs(t, rt, tree, l, signed)
			for _, name := range levelZeroTiles(rt, disk) {
				if name < fmt.Sprintf("%03d", horizon>>tileHeight) {
					rt.Fatalf("tile %s precedes the horizon at leaf %d", name, horizon)
				}
			}
			if event == "lost tiles" {
				must(rt, tree.Reset(t.Context())) // Proofs have repaired only some tiles.
				sign()
			}
			r := report(t, l, disk, notes...)
			if !r.Clean() || r.Matched != r.Checkpoints || r.Events != l.size() || r.Horizon.Dropped != int64(len(l.dropped)) {
				rt.Fatalf("%+v", r)
			}
			if r := report(t, l.whole, disk, notes...); !r.Clean() || r.Horizon != nil {
				rt.Fatalf("the whole log: %+v", r)
			}
		}
	})
}

// A gap that covers a tile of level 1 is rebuilt, and so is that tile after damage.
func TestHigherTilesAreRebuiltFromGaps(t *testing.T) {
	t.Parallel()
	l, tree, disk := signedLog(t, 1000, 70000)
	l.mark(0, 500)
	l.drop(501, 69000)
	must(t, tree.Reset(t.Context()))
	_, err := follow(t, tree, l)
	must(t, err)
	abandon(tree)
	delete(disk.files, tileName(1, 0))
	r := l.whole.records[500]
	e, err := reopen(t, disk, l).Evidence(t.Context(), r.Stream, r.Rev)
	must(t, err)
	_, _, err = e.Verify(public(testKey(1)))
	must(t, err)
	if r := report(t, l, disk); !r.Clean() {
		t.Errorf("%+v", r)
	}
}

func TestCrashesWhilePruning(t *testing.T) {
	t.Parallel()
	for step, crashed := 1, true; crashed; step++ {
		for outcome := range 4 {
			l, tree, disk := signedLog(t, 700, 1500)
			abandon(tree)
			l.mark(0, 300)
			l.drop(310, 1400)
			l.grow(300)
			f := &faultyStorage{memoryStorage: disk, left: step, dies: true, intn: func(n int) int { return outcome % n }}
			tree = reopen(t, f, l)
			if _, err := follow(t, tree, l); err != nil && !errors.Is(err, errDisk) {
				t.Fatal(err)
			}
			abandon(tree)
			crashed = f.isDead()
			if r := report(t, l, disk); !r.Clean() {
				t.Fatalf("after a crash at step %d: %+v", step, r)
			}
			tree = reopen(t, disk, l)
			if tree.Position() == 0 {
				t.Fatalf("a crash at step %d has discarded the tree", step)
			}
			_, err := follow(t, tree, l)
			must(t, err)
			_, err = tree.Evidence(t.Context(), l.whole.records[305].Stream, 5)
			must(t, err)
			sizes, err := tree.SignedSizes(t.Context(), 0, 5000)
			must(t, err)
			if tiles := levelZeroTiles(t, disk); !slices.Equal(tiles, []string{"005", "006"}) || !slices.Equal(sizes, []uint64{700, 1500, 1801}) {
				t.Fatalf("after a crash at step %d: tiles %v, sizes %v", step, tiles, sizes)
			}
		}
	}
}

func TestPruningRemovesDirectoriesOfAllOrigins(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	disk, err := openDisk(dir, true)
	must(t, err)
	defer disk.close()
	const before = 1_001_005
	var files []file
	for _, tree := range []string{"", successorDir, "restore-01/"} {
		for _, n := range []int64{0, 999, 1000, 2500, 999_999, 1_000_000, before - 1, before, 2_000_000} {
			files = append(files, file{name: tree + tileName(0, n)})
		}
		files = append(files, file{name: tree + tileName(1, 0)}, file{name: tree + tileName(0, 2501) + tempSuffix})
	}
	must(t, disk.create(files))
	tree := &Tree{root: disk, cache: newTileCache(), kept: []Kept{{Checkpoint: Checkpoint{Size: MaxSize}}}}
	tree.firstTile.Store(before)
	if more, err := tree.pruneTiles(); more || err != nil {
		t.Fatal(more, err)
	}
	for _, tree := range []string{"", successorDir, "restore-01/"} {
		var got []string
		must(t, filepath.WalkDir(filepath.Join(dir, tree, "tile"), func(_ string, e os.DirEntry, err error) error {
			got = append(got, e.Name())
			return err
		}))
		if want := "tile 0 x001 x001 005 x002 x000 000 1 000"; strings.Join(got, " ") != want {
			t.Errorf("tree %q has %v, want %s", tree, got, want)
		}
	}
}

func TestSignedSizesOutliveTheirCheckpoints(t *testing.T) {
	t.Parallel()
	var sizes []int64
	for i := range int64(pruneEvery + 1) {
		sizes = append(sizes, 2*i+1)
	}
	l, tree, disk := signedLog(t, sizes...)
	abandon(tree)
	tree = reopen(t, disk, l)
	got, err := tree.SignedSizes(t.Context(), 3, 8)
	if err != nil || !slices.Equal(got, []uint64{3, 5, 7}) || tree.Kept()[1].Checkpoint.Size < 8 {
		t.Errorf("sizes %v, %v; %d checkpoints", got, err, len(tree.Kept()))
	}
	abandon(tree)
	delete(disk.files, sizesFile) // An earlier release wrote none.
	tree = reopen(t, disk, l)
	got, err = tree.SignedSizes(t.Context(), 0, tree.PublishedSize())
	if err != nil || len(got) != len(tree.Kept()) {
		t.Errorf("%d sizes for %d checkpoints: %v", len(got), len(tree.Kept()), err)
	}
}

func TestSignedSizesIncludeThoseOfTheCluster(t *testing.T) {
	t.Parallel()
	l, tree, disk := signedLog(t, 10, 20)
	for _, sizes := range [][]uint64{{5, 10, 30}, {5, 12, 25}, {12, 40}, {7}, nil} { // Slow members report smaller sizes later.
		_, err := tree.AddClusterSizes(sizes)
		must(t, err)
	}
	for _, bad := range [][]uint64{{0, 3}, {9, 8}, {MaxSize + 1}} {
		if _, err := tree.AddClusterSizes(bad); err == nil {
			t.Errorf("%v was accepted", bad)
		}
	}
	abandon(tree)
	tree = reopen(t, disk, l)
	if got, err := tree.SignedSizes(t.Context(), 6, 30); err != nil || !slices.Equal(got, []uint64{7, 10, 12, 20, 25, 30}) {
		t.Errorf("sizes %v, %v", got, err)
	}
	if largest, err := tree.AddClusterSizes(nil); largest != 40 || err != nil {
		t.Errorf("the largest size is %d: %v", largest, err)
	}
}

func TestSignedSizesIncludeThoseBeforeRestore(t *testing.T) {
	t.Parallel()
	l, old, disk := signedLog(t, 10, 20, 30)
	abandon(old)
	tree := reopen(t, subdirectory{disk, "restore-01/"}, l)
	tree.mu.Lock()
	tree.root = disk
	tree.restoredSize = 25
	tree.mu.Unlock()
	l.grow(10)
	_, err := follow(t, tree, l)
	must(t, err)
	if got, err := tree.SignedSizes(t.Context(), 0, 100); err != nil || !slices.Equal(got, []uint64{10, 20, 40}) {
		t.Errorf("sizes %v, %v", got, err)
	}
}

func TestDroppedHistoryOverHTTP(t *testing.T) {
	t.Parallel()
	l, tree, _ := signedLog(t, 300, 1000)
	l.drop(0, 505)
	l.drop(768, 768)
	_, err := follow(t, tree, l)
	must(t, err)
	stream := func(leaf int) string { return "/proof/inclusion?stream=" + l.whole.records[leaf].Stream }
	for path, want := range map[string]int{
		"/tile/0/000":                         http.StatusGone,
		"/tile/0/001.p/3":                     http.StatusGone,
		"/tile/0/002":                         http.StatusOK, // Its records remain.
		"/tile/1/000.p/3":                     http.StatusOK,
		"/proof/inclusion?index=504":          http.StatusGone,
		"/proof/inclusion?index=505":          http.StatusOK,
		"/proof/inclusion?position=7":         http.StatusGone,
		"/proof/consistency?from=300&to=1000": http.StatusOK,
		"/proof/consistency?from=7&to=1000":   http.StatusGone,
		stream(0) + "&revision=0":             http.StatusGone,
		stream(500) + "&revision=4":           http.StatusGone,
		stream(500) + "&revision=5":           http.StatusOK,
		stream(500) + "&revision=10":          http.StatusNotFound,
	} {
		w := httptest.NewRecorder()
		tree.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != want || want == http.StatusGone && !strings.Contains(w.Body.String(), "backup") {
			t.Errorf("%s: status %d, want %d: %.200q", path, w.Code, want, w.Body)
		}
	}
	must(t, tree.Err())
}

func TestVerifyFindsAbuseOfTheHorizon(t *testing.T) {
	t.Parallel()
	announcing := func(edit func(*eventv1.HorizonMoved)) func(*gappedLog) {
		return func(l *gappedLog) {
			l.mark(10, 600)
			l.announce(600, edit)
		}
	}
	for _, c := range []struct {
		name   string
		tamper func(*gappedLog)
		kind   Kind
		detail string
	}{
		{"no fact", func(l *gappedLog) { l.mark(900, 901) }, Unannounced, "no HorizonMoved fact"},
		{"gap beyond the horizon", announcing(func(m *eventv1.HorizonMoved) { m.Size = 599 }), Unannounced, "announced at leaf 599"},
		{"horizon beyond its fact", announcing(func(m *eventv1.HorizonMoved) { m.Size = 1001 }), Unannounced, "follows the announcement"},
		{"too few announced", announcing(func(m *eventv1.HorizonMoved) { m.Dropped-- }), Unannounced, "lacks 590 events, but 589"},
		{"too many announced", announcing(func(m *eventv1.HorizonMoved) { m.Dropped++ }), Unannounced, "lacks 590 events, but 591"},
		{"period not kept", announcing(func(m *eventv1.HorizonMoved) { m.KeepMs *= 2 }), Unannounced, "claims to keep"},
		{"false date", announcing(func(m *eventv1.HorizonMoved) { m.BeforeUs -= (2 * clockTolerance).Microseconds() }), Unannounced, "date is given as"},
		{"other base", func(l *gappedLog) { l.drop(10, 600); l.base.Size++ }, Unannounced, "differs from the latest"},
		{"changed before the drop", func(l *gappedLog) { l.whole.records[20].Data[0]++; l.drop(10, 600) }, History, "removed at the horizon"},
		{"changed in a stored tile", func(l *gappedLog) { l.whole.records[590].Data[0]++; l.drop(10, 600) }, Changed, "gap's hash differs"},
		{"old record changed", func(l *gappedLog) { l.drop(10, 600); l.remaining[3].Rev++ }, History, "removed at the horizon"},
		{"recent record changed", func(l *gappedLog) { l.drop(10, 600); l.remaining[11].Rev++ }, Changed, "the revision is"},
		{"old record removed", func(l *gappedLog) { l.drop(10, 600); l.remaining = l.remaining[1:] }, Unreadable, "follows 9 leaves"},
		{"record under a gap", func(l *gappedLog) {
			l.drop(10, 600)
			l.remaining = slices.Insert(l.remaining, 10, l.whole.records[10])
		}, Unreadable, "follows 11 leaves"},
	} {
		t.Run(c.name, func(t *testing.T) {
			l, tree, disk := signedLog(t, 5)
			l.grow(995)
			l.whole.records[7].Meta = encode(&eventv1.Envelope{Command: &eventv1.Command{AtUs: horizonDate.UnixMicro()}})
			l.update()
			_, err := follow(t, tree, l)
			must(t, err)
			c.tamper(l)
			_, err = follow(t, tree, l)
			must(t, err)
			r := report(t, l, disk)
			if f, _ := r.First(); r.Findings != 1 || f.Kind != c.kind || !strings.Contains(f.Detail, c.detail) {
				t.Errorf("%+v", r.Found)
			}
		})
	}
}

func TestVerifyContinuesThroughDrop(t *testing.T) {
	t.Parallel()
	l, tree, disk := signedLog(t, 1000)
	l.drop(10, 100)
	_, err := follow(t, tree, l)
	must(t, err)
	l.onRead = func(at events.Position) {
		if at == 301 {
			l.drop(100, 900)
		}
	}
	if r := report(t, l, disk); !r.Clean() || r.Matched != 2 || r.Horizon.Dropped != 890 {
		t.Errorf("%+v", r)
	}
}

func TestRebuildRefusesMisplacedGap(t *testing.T) {
	t.Parallel()
	l := newGappedLog(100)
	l.drop(10, 50)
	l.remaining = l.remaining[1:]
	if _, err := follow(t, reopen(t, newMemoryStorage(), l), l); !errors.Is(err, ErrHistory) || !errors.Is(err, events.ErrCorrupt) {
		t.Error(err)
	}
}

// The gaps of another member are not cut at this member's checkpoints.
func TestCheckpointWithinDroppedSubtree(t *testing.T) {
	t.Parallel()
	setUp := func(t *testing.T, sizes ...int64) (*gappedLog, *memoryStorage, []byte) {
		l, tree, disk := signedLog(t, sizes...)
		abandon(tree)
		l.cuts = nil
		l.grow(int(1000 - l.size()))
		l.drop(0, 600)
		return l, disk, tree.Kept()[0].Signed
	}
	signs := func(t *testing.T, tree *Tree, l *gappedLog) {
		if k, err := follow(t, tree, l); err != nil || k.Checkpoint.Size != l.size() {
			t.Fatalf("signed %d leaves: %v", k.Checkpoint.Size, err)
		}
	}
	t.Run("a later stored one matches", func(t *testing.T) {
		l, disk, old := setUp(t, 77, 900)
		for _, rebuild := range []bool{true, false} {
			if rebuild {
				delete(disk.files, edgeFile)
			}
			tree := reopen(t, disk, l)
			must(t, tree.HoldPublished(t.Context(), old))
			l.grow(1)
			signs(t, tree, l)
			must(t, tree.Hold(t.Context(), 77, referenceOf(t, l.whole).root(t, 77)))
			abandon(tree)
		}
		if r := report(t, l, disk); !r.Clean() {
			t.Errorf("%+v", r)
		}
		r := report(t, l, disk, old)
		if f, _ := r.First(); r.Findings != 1 || f.Kind != Dropped || r.Outside[0].Matches || !r.Outside[0].Dropped {
			t.Errorf("an external checkpoint: %+v", r)
		}
	})
	t.Run("it is the last one", func(t *testing.T) {
		l, disk, _ := setUp(t, 77)
		tree := reopen(t, disk, l)
		if _, err := follow(t, tree, l); !errors.Is(err, ErrGone) {
			t.Fatal(err)
		}
		must(t, tree.Close())
		if r := report(t, l, disk); r.Checkpoints != 1 || r.Findings != 1 || r.Found[0].Kind != Dropped {
			t.Fatalf("%+v", r)
		}
		published, err := follow(t, reopen(t, newMemoryStorage(), l), l)
		must(t, err)
		tree = reopen(t, disk, l)
		must(t, tree.HoldPublished(t.Context(), published.Signed))
		signs(t, tree, l)
	})
	t.Run("it is the only published one", func(t *testing.T) {
		l, _, old := setUp(t, 77)
		tree := reopen(t, newMemoryStorage(), l)
		must(t, tree.HoldPublished(t.Context(), old))
		if _, err := follow(t, tree, l); !errors.Is(err, ErrGone) {
			t.Fatal(err)
		}
	})
}

// A gap is not a foreign record, and does not give the log its second origin.
func TestGapsAreOwnRecords(t *testing.T) {
	t.Parallel()
	l := newGappedLog(600)
	l.drop(10, 400)
	dir := t.TempDir()
	tree := open(t, dir, l, Options{OwnStreams: true})
	k, err := follow(t, tree, l)
	must(t, errors.Join(err, tree.Close()))
	r, err := Verify(t.Context(), l, dir, VerifyOptions{Key: public(testKey(1)), OwnStreams: true})
	if err != nil || !r.Clean() || r.Signed != 601 || r.Foreign.Events != 0 || k.Checkpoint.Origin != Origin(public(testKey(1))) {
		t.Fatalf("origin %s: %+v, %v", k.Checkpoint.Origin, r, err)
	}
	want := `complete from leaf 400; 390 events from before 2020-03-01 00:00:01 UTC were dropped, ` +
		`and the latest of them are in the backup at "s3://backups"; the latest drop kept 30 days`
	if got := r.Horizon.String(); got != want {
		t.Errorf("got %s", got)
	}
	readOnly, err := Open(t.Context(), dir, l, nil, Options{OwnStreams: true, Logger: quiet})
	must(t, err)
	defer readOnly.Close()
	_, err = readOnly.Evidence(t.Context(), l.whole.records[0].Stream, 3)
	must(t, err)
}

// A tree whose full tiles are all in gaps writes its positions before any other file.
func TestExtendCreatesTheSubdirectory(t *testing.T) {
	disk, err := openDisk(t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	defer disk.close()
	if err := (subdirectory{disk, "restore-01/"}).extend(positionsFile, 0, make([]byte, 8)); err != nil {
		t.Fatal(err)
	}
}
