package transparency

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var (
	ownOnly     = Options{OwnStreams: true}
	firstOrigin = Origin(public(testKey(1)))
)

// sharedLog is a log with own and foreign records, from which records can be scavenged.
type sharedLog struct {
	events.Log
	t     *testing.T
	count int
	gone  func(*events.Record) bool // may also change the record
}

func newSharedLog(t *testing.T) *sharedLog {
	l := memlog.New()
	t.Cleanup(func() { _ = l.Close() })
	return &sharedLog{Log: l, t: t, gone: func(*events.Record) bool { return false }}
}

func (l *sharedLog) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.ReadAll(ctx, after, f) {
			if (err != nil || !l.gone(&r)) && !yield(r, err) {
				return
			}
		}
	}
}

func (l *sharedLog) append(stream string, n int, meta []byte) *sharedLog {
	for range n {
		d := draft(l.count)
		d.Meta = meta
		l.count++
		_, err := l.Append(l.t.Context(), stream, events.Any, d)
		check(l.t, err)
	}
	return l
}

// own appends n records that were decided under the given rules.
func (l *sharedLog) own(n int, rules uint32) *sharedLog {
	meta, err := proto.Marshal(&eventv1.Envelope{Node: "a", Rules: rules})
	check(l.t, err)
	return l.append("shard-1", n, meta)
}

func (l *sharedLog) foreign(n int) *sharedLog { return l.append("job-42", n, nil) }

func (l *sharedLog) scavenge() {
	l.gone = func(r *events.Record) bool { return r.Stream == "job-42" && r.Rev < 2 }
}

// copy returns a copy in a database with further foreign records, before and between the others.
func (l *sharedLog) copy() *sharedLog {
	to := newSharedLog(l.t)
	to.count = 1 << 20
	for r, err := range l.ReadAll(l.t.Context(), 0, events.Filter{}) {
		check(l.t, err)
		if r.Pos%50 == 1 {
			to.append("sensor-1", 3, nil)
		}
		_, err = to.Append(l.t.Context(), r.Stream, events.Any, r.Draft)
		check(l.t, err)
	}
	check(l.t, CarryOrigin(l.t.Context(), l, to))
	return to.append("sensor-1", 1, nil)
}

// signAll opens a tree, applies the log and signs it. With the zero options, it does what earlier
// releases did.
func signAll(t *testing.T, dir string, log events.Log, o Options) Kept {
	t.Helper()
	tree := open(t, dir, log, o)
	check(t, feed(t, tree, log))
	k, err := tree.Sign(t.Context())
	check(t, err)
	check(t, tree.Close())
	return k
}

// wantFindings verifies the log, and compares the kinds of the findings.
func wantFindings(t *testing.T, log Log, dir string, outside []Kept, want ...Kind) Report {
	t.Helper()
	opts := VerifyOptions{Key: public(testKey(1)), OwnStreams: true}
	for _, k := range outside {
		opts.Outside = append(opts.Outside, k.Signed)
	}
	r, err := Verify(t.Context(), log, dir, opts)
	check(t, err)
	var got []Kind
	for _, f := range r.Found {
		got = append(got, f.Kind)
	}
	if !slices.Equal(got, want) || r.Clean() && (r.Matched != r.Checkpoints || slices.ContainsFunc(r.Outside, func(c Compared) bool { return !c.Matches })) {
		t.Fatalf("got %+v, want the findings %v", r, want)
	}
	return r
}

func TestTreeOfAnEarlierReleaseContinuesWithoutForeignRecords(t *testing.T) {
	log, dir := newSharedLog(t).own(300, 3), t.TempDir()
	before := signAll(t, dir, log, Options{})
	log.own(300, 4)
	if got, want := signAll(t, dir, log, ownOnly), signAll(t, "", log, Options{}); got.Checkpoint != want.Checkpoint {
		t.Errorf("signed %v, but an earlier release signs %v", got.Checkpoint, want.Checkpoint)
	}
	if head, _ := log.Head(t.Context()); head != 600 {
		t.Errorf("the tree appended to the log, whose head is %d", head)
	}
	// Foreign records that arrive after the upgrade change neither the origin nor the leaves.
	log.foreign(3).own(5, 4)
	after := signAll(t, dir, log, ownOnly)
	log.scavenge()
	if c := signAll(t, "", log, ownOnly).Checkpoint; c != after.Checkpoint || c.Origin != firstOrigin || c.Size != 605 {
		t.Errorf("a new member signed %v, the first one %v", c, after.Checkpoint)
	}
	if r := wantFindings(t, log, dir, []Kept{before, after}); r.Foreign.Events != 1 || r.Foreign.Streams != 1 || r.Checkpoints != 3 {
		t.Errorf("%+v", r)
	}
	log.gone = func(r *events.Record) bool { return r.Pos == 7 || r.Pos == 601 }
	wantFindings(t, log, dir, nil, Removed)
}

// A member of each release signs after every record, and the newer one restarts each time. No two
// checkpoints may conflict, and a member that joins later must sign the same.
func TestMembersOfTwoReleasesNeverSignConflictingRoots(t *testing.T) {
	for _, history := range []string{"f33", "33f344", "3f44f4", "4f4433", "44f3f4", "3344"} {
		t.Run(history, func(t *testing.T) {
			log, stored, roots := newSharedLog(t), ownOnly, map[string]Checkpoint{}
			stored.storage = newMemoryStorage()
			running := false // whether the earlier release runs
			for _, step := range history {
				if step == 'f' {
					log.foreign(1)
				} else {
					log.own(1, uint32(step-'0'))
					running = step == '3'
				}
				if log.count == 1 && step == 'f' {
					continue
				}
				signed := []Kept{signAll(t, "", log, stored), signAll(t, "", log, ownOnly)}
				if running {
					signed = append(signed, signAll(t, "", log, Options{}))
				}
				if step != 'f' && signed[0].Checkpoint != signed[1].Checkpoint {
					t.Fatalf("two members signed %v and %v", signed[0].Checkpoint, signed[1].Checkpoint)
				}
				for _, k := range signed {
					name := fmt.Sprint(k.Checkpoint.Origin, " ", k.Checkpoint.Size)
					if other, ok := roots[name]; ok && other != k.Checkpoint {
						t.Fatalf("two roots for %s", name)
					}
					roots[name] = k.Checkpoint
				}
			}
		})
	}
}

// The origin changes before the tree is opened, while it is closed, or while it runs.
func TestRolledBackMemberSignsWhatItsReleaseSigns(t *testing.T) {
	for _, when := range []string{"before", "closed", "running"} {
		t.Run(when, func(t *testing.T) {
			log, dir := newSharedLog(t).own(300, 3), t.TempDir()
			var signed []Kept
			if when != "before" {
				signed = append(signed, signAll(t, dir, log, ownOnly))
			}
			if when != "running" {
				log.foreign(3)
			}
			tree := open(t, dir, log, ownOnly)
			if when == "running" {
				log.foreign(3)
			}
			check(t, feed(t, tree, log.own(900, 3)))
			k, err := tree.Sign(t.Context())
			check(t, err)
			check(t, tree.Close())
			signed = append(signed, k)
			wantProof(t, log, dir, 1200)
			if r := wantFindings(t, log, dir, signed); r.Checkpoints != int64(len(signed)) {
				t.Errorf("the tree has %d checkpoints, want %d", r.Checkpoints, len(signed))
			}

			log.own(10, 3)
			old := signAll(t, dir, log, Options{})
			if want := signAll(t, "", log, Options{}); old.Checkpoint != want.Checkpoint {
				t.Errorf("after the rollback, the member signed %v, and another one %v", old.Checkpoint, want.Checkpoint)
			}
			log.own(10, 4)
			k = signAll(t, dir, log, ownOnly)
			if want := signAll(t, "", log, ownOnly); k.Checkpoint != want.Checkpoint {
				t.Errorf("after the next upgrade, the member signed %v, and another one %v", k.Checkpoint, want.Checkpoint)
			}
			wantFindings(t, log, dir, append(signed, old, k))
		})
	}
}

func TestReadOnlyTreeProvesARecordAfterAnEarlyForeignOne(t *testing.T) {
	log, dir := newSharedLog(t).own(10, 3).foreign(3).own(900, 3), t.TempDir()
	signAll(t, dir, log, ownOnly)
	wantProof(t, log, dir, 910)
}

func TestScavengeExplainsTheCheckpointOfAnotherMember(t *testing.T) {
	log, dir := newSharedLog(t).own(300, 3), t.TempDir()
	signAll(t, dir, log, ownOnly)
	old := signAll(t, "", log.foreign(3).own(10, 3), Options{})
	signAll(t, dir, log.own(1, 4), ownOnly)
	log.scavenge()
	wantFindings(t, log, dir, []Kept{old}, Scavenged)
}

func TestScavengeExplainsNothingUnderTheFirstOrigin(t *testing.T) {
	log := newSharedLog(t).own(10, 3).own(10, 4).foreign(3).own(10, 4)
	k := signAll(t, "", log, ownOnly)
	log.gone = func(r *events.Record) bool {
		if r.Pos == 15 {
			r.Data = []byte("changed")
		}
		return r.Pos == 21
	}
	r, err := Verify(t.Context(), log, "", VerifyOptions{Key: public(testKey(1)), OwnStreams: true, Outside: [][]byte{k.Signed}})
	check(t, err)
	if r.Clean() || slices.ContainsFunc(r.Found, func(f Finding) bool { return f.Kind == Scavenged }) {
		t.Errorf("got %+v, want a contradiction", r.Found)
	}
}

// treeWithForeignLeaves returns a log, and the tree and checkpoint that an earlier release made of
// it.
func treeWithForeignLeaves(t *testing.T) (*sharedLog, string, []Kept) {
	log, dir := newSharedLog(t).own(10, 3).foreign(3).own(600, 3), t.TempDir()
	return log, dir, []Kept{signAll(t, dir, log, Options{})}
}

func TestTreeWithForeignLeavesGetsASuccessor(t *testing.T) {
	log, dir, old := treeWithForeignLeaves(t)
	wantFindings(t, log, dir, old)
	wantFindings(t, log, "", old)
	wantFindings(t, log.copy(), dir, old)
	wantProof(t, log, dir, 613)

	log.own(1, 4)
	k := signAll(t, dir, log, ownOnly)
	if c := k.Checkpoint; c.Origin != firstOrigin+"/2" || c.Size != 611 {
		t.Fatalf("signed %v", c)
	}
	wantFindings(t, log, dir, append(old, k))
	wantFindings(t, log.copy(), dir, append(old, k))
	wantProof(t, log, dir, 611)

	log.scavenge()
	wantFindings(t, log, dir, []Kept{k})
	wantFindings(t, log, dir, old, Scavenged)
	wantFindings(t, log, "", old, Scavenged)
	log.gone = func(r *events.Record) bool { return r.Stream == "job-42" }
	for _, l := range []*sharedLog{log, log.copy()} {
		if c := signAll(t, "", l, ownOnly).Checkpoint; c != k.Checkpoint {
			t.Errorf("after the scavenge, a new member signed %v, want %v", c, k.Checkpoint)
		}
	}
}

// wantProof proves a record with a read-only tree, and checks the size of the checkpoint.
func wantProof(t *testing.T, log Log, dir string, size int64) {
	t.Helper()
	tree, err := Open(t.Context(), dir, log, nil, Options{OwnStreams: true, Logger: quiet})
	check(t, err)
	defer tree.Close()
	e, err := tree.Evidence(t.Context(), "shard-1", 99)
	check(t, err)
	if r, c, err := e.Verify(public(testKey(1))); err != nil || r.Rev != 99 || c.Size != size {
		t.Fatalf("%+v of %+v: %v", r, c, err)
	}
}

func TestScavengeBeforeTheUpgradeIsNotTampering(t *testing.T) {
	log, dir, old := treeWithForeignLeaves(t)
	log.scavenge()
	wantFindings(t, log, dir, old, Scavenged)
	wantFindings(t, log, dir, []Kept{signAll(t, dir, log, ownOnly)})
}

func TestForeignRecordsDoNotHideAChangedRecord(t *testing.T) {
	for _, scavenged := range []bool{false, true} {
		log, dir, _ := treeWithForeignLeaves(t)
		log.gone = func(r *events.Record) bool {
			if r.Pos == 400 {
				r.Data = []byte("changed")
			}
			return scavenged && r.Pos == 11
		}
		if scavenged {
			wantFindings(t, log, dir, nil, Removed, Changed)
		} else {
			wantFindings(t, log, dir, nil, Changed)
		}
		tree := open(t, dir, log, ownOnly)
		if err := tree.Err(); !errors.Is(err, ErrHistory) {
			t.Errorf("scavenged %v: %v, want ErrHistory", scavenged, err)
		}
		check(t, tree.Close())
	}
}

func TestTreeFindsItsPlaceInACopyOfTheLog(t *testing.T) {
	for _, size := range []int{100, 256, 300, 700} {
		for _, rules := range []uint32{3, 4} {
			log, dir := newSharedLog(t).own(size, rules), t.TempDir()
			before := []Kept{signAll(t, dir, log, ownOnly)}
			copied := log.copy()
			wantFindings(t, copied, dir, before)
			wantProof(t, copied, dir, int64(size))
			copied.own(5, 4)
			tree := open(t, dir, copied, ownOnly)
			if tree.Position() == 0 {
				t.Errorf("size %d: the tree is rebuilt", size)
			}
			check(t, tree.Close())
			after := signAll(t, dir, copied, ownOnly)
			if c := signAll(t, "", copied, ownOnly).Checkpoint; c != after.Checkpoint || c.Origin != firstOrigin || c.Size != int64(size+5) {
				t.Errorf("size %d: the tree signed %v, a rebuilt one %v", size, after.Checkpoint, c)
			}
			wantFindings(t, copied, dir, append(before, after))
		}
	}
}

func TestRebuiltTreeIsComparedWithThePublishedCheckpoint(t *testing.T) {
	published := signAll(t, "", newSharedLog(t).own(300, 4), ownOnly)
	for name, c := range map[string]struct {
		log  *sharedLog
		want error
	}{
		"same":      {newSharedLog(t).own(400, 4), nil},
		"shorter":   {newSharedLog(t).own(299, 4), ErrAhead},
		"different": {newSharedLog(t).own(200, 4).foreign(1).own(200, 4), ErrHistory},
	} {
		for _, stored := range []bool{false, true} {
			dir := t.TempDir()
			if stored {
				signAll(t, dir, c.log, ownOnly)
				check(t, os.Remove(filepath.Join(dir, checkpointsFile)))
			}
			tree := open(t, dir, c.log, ownOnly)
			check(t, tree.HoldPublished(t.Context(), published.Signed))
			if !stored {
				check(t, tree.Err()) // A tree that is catching up is not at fault.
				_ = feed(t, tree, c.log)
			}
			err := tree.Err()
			check(t, tree.Close())
			if !errors.Is(err, c.want) || (len(tree.Kept()) > 0) != (c.want == nil) {
				t.Errorf("%s, stored %v: %d checkpoints and %v, want %v", name, stored, len(tree.Kept()), err, c.want)
			}
		}
	}
}

func FuzzByEarlierRelease(f *testing.F) {
	meta, _ := proto.Marshal(&eventv1.Envelope{Node: "a", Rules: 4})
	f.Add(meta, uint32(3))
	f.Fuzz(func(t *testing.T, meta []byte, rules uint32) {
		byEarlierRelease(&events.Record{Draft: events.Draft{Meta: meta}})
		meta, err := proto.Marshal(&eventv1.Envelope{Digest: meta, Rules: rules})
		check(t, err)
		if got := byEarlierRelease(&events.Record{Draft: events.Draft{Meta: meta}}); got != (rules < ownLeavesSince) {
			t.Errorf("rules %d: got %v", rules, got)
		}
	})
}

func TestEmptyTreeChangesItsOriginIfSignedForeignRecordsAreAllGone(t *testing.T) {
	log := newSharedLog(t).own(5, 3).foreign(2).own(5, 3)
	before := signAll(t, "", log, Options{})
	limit := draft(1 << 30)
	limit.Type, limit.Data = "$metadata", []byte(`{"$maxAge": 1}`)
	_, err := log.Append(t.Context(), "$$job-42", events.Any, limit)
	check(t, err)
	log.own(2, 4).scavenge()
	copied, dir := log.copy(), t.TempDir()
	for where, c := range map[string]Kept{"the log": signAll(t, dir, log, ownOnly), "its copy": signAll(t, "", copied, ownOnly)} {
		if c.Checkpoint.Origin != firstOrigin+secondOrigin {
			t.Errorf("%s: signed %v, which contradicts %v", where, c.Checkpoint, before.Checkpoint)
		}
	}
	wantFindings(t, log, dir, []Kept{before}, Scavenged)
}
