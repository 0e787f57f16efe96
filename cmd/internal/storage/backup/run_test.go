package backup

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

var errInterrupted = errors.New("interrupted")

func interrupt() error { return errInterrupted }

// files returns the content of all files in a directory, by their paths.
func files(t *testing.T, dir string) map[string][]byte {
	all := map[string][]byte{}
	check(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			all[name], err = os.ReadFile(name)
		}
		return err
	}))
	return all
}

// holds reports whether a directory has a file with random data, which compression leaves as it is.
func holds(t *testing.T, dir string, data []byte) bool {
	for _, content := range files(t, dir) {
		if bytes.Contains(content, data[100:120]) {
			return true
		}
	}
	return false
}

func TestBackupIsIncremental(t *testing.T) { testIncremental(t, t.TempDir()) }

func testIncremental(t *testing.T, to string) {
	w := newWorld(t)
	w.limits = limits{}
	inputs := w.work(30)
	first := w.backup(to)
	w.job(inputs[0])
	w.job(w.put(w.bytes(100)))
	second := w.backup(to)
	if second.NewEvents != 6 || w.fetched != 1 || second.Bytes > 2000 || second.Number != 2 {
		t.Errorf("after %+v, the backup %+v has fetched %d blobs", first, second, w.fetched)
	}
	if all, err := List(t.Context(), to); err != nil || len(all) != 2 || all[0] != first.Summary {
		t.Errorf("List returns %+v, %v", all, err)
	}
	if _, res := w.restore(target(t, to)); res.Kept != second.Events || res.Root != second.Root {
		t.Errorf("restored %+v from %+v", res, second)
	}
}

func TestBlobsThatAreNotRememberedAreStoredAgain(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	w.limits.recentBlobs, w.limits.recentCommit = 2, 1
	inputs := w.work(8)
	w.backup(to)
	w.job(inputs[0])
	w.work(8)
	w.atCall(9, interrupt)
	_, err := w.tryBackup(to, "")
	wantError(t, err, errInterrupted, "")
	w.backup(to)
	w.announce(inputs[1], inputs[0])()
	if res := w.backup(to); res.Removed != 2 {
		t.Errorf("removed %d copies of a blob that was stored twice", res.Removed)
	}
	w.restore(target(t, to))
}

func TestPagesEndWithWholeDecisions(t *testing.T) {
	w := newWorld(t)
	w.pageBytes = 1
	w.job(w.put(w.bytes(10)))
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte("half"))}, []events.Fact{&eventv1.WaveOpened{}, &eventv1.WaveOpened{}})
	check(t, err)
	_, err = w.Log.Append(t.Context(), w.stream("job"), events.Any, drafts[0])
	check(t, err)
	m := new(manifest)
	for _, want := range []int{1, 3, 0} {
		page, err := w.ReadBackupRecords(t.Context(), series{}.recordsAfter(m.Last))
		if check(t, err); len(page.Leaves) != want {
			t.Fatalf("a page has %d records, want %d", len(page.Leaves), want)
		}
		if want > 0 {
			last, err := transparency.ParseLeaf(page.Leaves[want-1])
			check(t, err)
			m.Last = lastDecision([]events.Record{last})
		}
	}
}

func TestInterruptedRunLeavesThePreviousBackupAndIsContinued(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	inputs := w.work(3)
	first := w.backup(to)
	w.announce(inputs[0], inputs[1])()
	w.lose(inputs[1])
	w.work(20)
	runs := 0
	for {
		w.atCall(12, interrupt) // A whole run needs more calls, so each must build on the earlier ones.
		if _, err := w.tryBackup(to, ""); err == nil {
			break
		} else if runs++; !errors.Is(err, errInterrupted) || runs > 20 {
			t.Fatalf("run %d: %v", runs, err)
		}
		if r, err := Verify(t.Context(), to, ""); err != nil || r.Damaged > 0 || r.Summary != first.Summary {
			t.Fatalf("after run %d, Verify returns %+v, %v", runs, r, err)
		}
	}
	if runs < 2 {
		t.Errorf("only %d runs were interrupted", runs)
	}
	w.atCall(0, nil)
	w.backup(to)
	w.restore(target(t, to))
}

func TestRestoredDeploymentContinuesItsDestination(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	w.work(3)
	first := w.backup(to)
	kept := maps.Clone(w.live)
	w.work(20)
	w.atCall(14, interrupt)
	_, err := w.tryBackup(to, "")
	wantError(t, err, errInterrupted, "")

	w.live = kept
	restored, res := w.restore(target(t, to))
	sibling, other := w.restore(target(t, to))
	if res.Kept != first.Events || res.Origin == other.Origin {
		t.Fatalf("two restores of %+v are %+v and %+v", first, res, other)
	}
	restored.work(20)
	restored.atCall(14, interrupt)
	_, err = restored.tryBackup(to, "")
	wantError(t, err, errInterrupted, "")
	second := restored.backup(to)
	if _, res := restored.restore(target(t, to)); res.Kept != second.Events {
		t.Errorf("restored %+v from %+v", res, second)
	}
	for _, diverged := range []*world{w, sibling} {
		_, err := diverged.tryBackup(to, "")
		wantError(t, err, ErrRefused, "diverged")
	}
}

func TestConcurrentRunsLeaveTheDestinationIntact(t *testing.T) {
	testConcurrentRuns(t, func() string { return t.TempDir() })
}

func testConcurrentRuns(t *testing.T, destination func() string) {
	for _, call := range []int{1, 8} {
		w, to := newWorld(t), destination()
		inputs := w.work(12)
		w.atCall(call, func() error {
			w.announce(inputs[0], inputs[1])()
			w.backup(to)
			return nil
		})
		_, err := w.tryBackup(to, "")
		wantError(t, err, ErrRefused, "another backup is being written")
		w.backup(to)
		w.restore(target(t, to))
	}
}

func TestWrongDestinationsAreRefused(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	w.backup(to)
	before := files(t, to)
	_, err := newWorld(t).tryBackup(to, "")
	wantError(t, err, ErrRefused, "not of deployment")
	_, err = w.tryBackup(filepath.Join(to, "data"), "")
	wantError(t, err, ErrRefused, "other files")

	other := newWorld(t)
	other.work(1)
	w.work(1)
	w.signed = other.checkpoint()
	_, err = w.tryBackup(to, "")
	wantError(t, err, ErrRefused, "do not match the orchestrator's checkpoint")
	if r, err := Verify(t.Context(), to, ""); err != nil || r.Number != 1 || r.Damaged > 0 {
		t.Errorf("after the refusals, Verify returns %+v, %v", r, err)
	}

	name := filepath.Join(to, "shardy-backup.json")
	check(t, os.WriteFile(name, bytes.Replace(before[name], []byte(":1,"), []byte(":4,"), 1), 0o600))
	_, err = w.tryBackup(to, "")
	wantError(t, err, ErrRefused, "newer release")
}

func TestDeletedContentLeavesTheDestination(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	old := w.work(6)
	decide := w.announce(old[0], old[1], old[2], old[3])
	w.backup(to)
	if !holds(t, to, w.live[[32]byte(old[1].Sha256)]) {
		t.Fatal("the test cannot find content in the destination")
	}

	decide() // The store still has the bytes of old[1].
	w.lose(old[2], old[3])
	w.append(w.stream("job"), &eventv1.TaskVerified{Output: old[1]}) // A mention does not revive content,
	w.job(w.put(w.gone[[32]byte(old[3].Sha256)]))                    // but a use does.
	fresh := w.work(6)
	w.atCall(3, func() error {
		w.announce(fresh[0], fresh[5], old[4])()
		w.lose(fresh[5], old[4])
		return nil
	})
	if res := w.backup(to); res.Removed != 3 || res.Missing != 0 {
		t.Errorf("got %+v, want 3 removed blobs and no missing one", res)
	}
	for sum, data := range w.gone {
		if holds(t, to, data) {
			t.Errorf("the destination still has the blob %x", sum)
		}
	}
	w.restore(target(t, to))

	w.append(w.stream("job"), &eventv1.TaskVerified{Output: old[4]}) // The erasure is in the previous backup.
	w.job(w.put(w.gone[[32]byte(fresh[5].Sha256)]))
	if res := w.backup(to); res.Missing != 0 {
		t.Errorf("got %+v", res)
	}
	w.restore(target(t, to))
}

func TestMissingContentIsReportedUntilItReturns(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	lost := w.work(2)[0]
	w.lose(lost)
	if res := w.backup(to); res.Missing != 1 || res.NewlyMissing != 1 || res.MissingHashes[0] != hex.EncodeToString(lost.Sha256) {
		t.Errorf("got %+v, want the missing blob %x", res, lost.Sha256)
	}
	if res := w.backup(to); res.Missing != 1 || res.NewlyMissing != 0 {
		t.Errorf("the second backup is %+v", res)
	}
	w.put(w.live[[32]byte(lost.Sha256)])
	if res := w.backup(to); res.Missing != 0 {
		t.Errorf("after the blob has returned, the backup is %+v", res)
	}
	w.restore(target(t, to))
}

// lyingSource sends other bytes than those that were asked for.
type lyingSource struct{ *world }

func (lyingSource) ReadBackupContent(context.Context, *operatorv1.ReadBackupContentRequest) (*operatorv1.ReadBackupContentResponse, error) {
	return &operatorv1.ReadBackupContentResponse{Blobs: []*operatorv1.BackupBlob{{Found: true, Data: []byte("other")}}}, nil
}

func TestContentIsComparedWithItsHash(t *testing.T) {
	w := newWorld(t)
	w.work(1)
	_, err := Run(t.Context(), Config{Source: lyingSource{w}, Destination: t.TempDir()})
	wantError(t, err, errResponse, "does not match its hash")
}

func TestKeysAreSecret(t *testing.T) {
	w, to := newWorld(t), filepath.Join(t.TempDir(), "new")
	w.work(1)
	w.backup(to)
	_, err := w.tryBackup(to, "open sesame")
	check(t, err)
	for name, data := range files(t, to) {
		if bytes.Contains(data, []byte("server.key")) {
			t.Errorf("%s has the keys in plain text", name)
		}
		if info, err := os.Stat(name); err != nil || runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has the mode %v, %v", name, info.Mode(), err)
		}
	}
	_, err = w.tryBackup(to, "")
	wantError(t, err, ErrRefused, "are encrypted")
	if r, err := Verify(t.Context(), to, ""); err != nil || r.KeysChecked || r.Damaged > 0 {
		t.Errorf("without the passphrase, Verify returns %+v, %v", r, err)
	}
	cfg := target(t, to)
	for passphrase, text := range map[string]string{"": "are encrypted", "open barley": "does not decrypt"} {
		cfg.Passphrase = passphrase
		_, err := Restore(t.Context(), cfg)
		wantError(t, err, ErrRefused, text)
	}
	if _, err := os.Stat(cfg.Copy.Dir); err == nil {
		t.Error("a refused restore has created its directory")
	}
	cfg.Passphrase = "open sesame"
	w.restore(cfg)
}

func TestOtherKeysDoNotReplaceThoseOfEarlierBackups(t *testing.T) {
	w, to := newWorld(t), t.TempDir()
	w.work(1)
	w.backup(to)
	for name := range testKeys {
		w.keys = maps.Clone(testKeys)
		w.keys[name] = w.bytes(32)
		_, err := w.tryBackup(to, "")
		wantError(t, err, ErrRefused, "other keys")
	}
	w.restore(target(t, to))
}

func TestNameHasNoCredentials(t *testing.T) {
	if got, want := Name("s3://id:hush@bucket?prefix=a/&endpoint=http://u:hush@host&token=hush"), "s3://bucket?prefix=a/"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOnlyOneCreateSucceeds(t *testing.T) { testCreate(t, t.TempDir()) }

func testCreate(t *testing.T, at string) {
	results := make(chan error)
	const writers = 8
	for range writers {
		o, err := blobs.OpenObjects(t.Context(), at, true)
		check(t, err)
		defer o.Close()
		go func() { results <- o.Create(t.Context(), manifestName(1), []byte("x")) }()
	}
	created := 0
	for range writers {
		if err := <-results; err == nil {
			created++
		} else if !errors.Is(err, blobs.ErrExists) {
			t.Error(err)
		}
	}
	if created != 1 {
		t.Errorf("%d writers have created the object", created)
	}
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte(`{"number":1,"first":0,"tree":{"size":0},"complete":{}}`))
	f.Add([]byte(`{"number":1,"first":0,"tree":{"size":3},"events":{"name":"../../x"}}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		if m, err := parseManifest(fmt.Appendf(nil, "%s\n%s\n", line, digest(line)), 1); err == nil {
			m.Tree.Add(m.Tree.Root())
			if _, err := parseManifest(encodeDocument(m), 1); err == nil && m.Events == (object{}) {
				t.Error("a manifest with more leaves but no events is valid")
			}
		}
	})
}

func FuzzItems(f *testing.F) {
	f.Add(appendChange(appendItem(nil, nil), blobErased, [32]byte{1}))
	f.Add([]byte{255, 255, 255, 255, 0})
	f.Fuzz(func(t *testing.T, list []byte) {
		items, err := parseItems(list)
		var again []byte
		for _, item := range items {
			again = appendItem(again, item)
		}
		if err == nil && !bytes.Equal(again, list) {
			t.Errorf("%x is encoded again as %x", list, again)
		}
		_ = new(newAbsences()).replay(items) // It must not panic.
	})
}
