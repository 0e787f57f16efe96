package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"
)

// TestGarbageAfterVoteLog checks that a trailing record header with a length of 4 GiB causes
// neither lost votes nor a large allocation.
func TestGarbageAfterVoteLog(t *testing.T) {
	dir, log := t.TempDir(), &libraryLog{log: testLog(0)}
	w, _, err := openVoteLog(dir, log)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		if err := w.Append(marshal(savedProposal(uint64(i))), i == 0); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	names, err := filepath.Glob(filepath.Join(voteLogDir(dir), "*.wal"))
	if err != nil || len(names) != 1 {
		t.Fatal(names, err)
	}
	f, err := os.OpenFile(names[0], os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(append(binary.LittleEndian.AppendUint64(nil, 0x1234_5678_ffff_fff1), "garbage"...)); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	w, entries, err := openVoteLog(dir, log)
	runtime.ReadMemStats(&after)
	if err != nil || len(entries) != 3 {
		t.Fatalf("%d votes, %v", len(entries), err)
	}
	if n := after.TotalAlloc - before.TotalAlloc; n > 256<<20 {
		t.Errorf("%d MiB were allocated", n>>20)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestCrashWhileVoteLogBeginsFile checks that an unfinished new file does not make the earlier votes unreadable.
func TestCrashWhileVoteLogBeginsFile(t *testing.T) {
	for size := range anchorBytes + 1 {
		dir, log := t.TempDir(), &libraryLog{log: testLog(0)}
		for votes := range 3 {
			w, entries, err := openVoteLog(dir, log)
			if err != nil || len(entries) != votes {
				t.Fatalf("after %d bytes: %d of %d votes, %v", size, len(entries), votes, err)
			}
			if err := errors.Join(w.Append(marshal(savedProposal(1)), votes == 0), w.Close()); err != nil {
				t.Fatal(err)
			}
			next := filepath.Join(voteLogDir(dir), fmt.Sprintf("%016x.wal", votes+2))
			if err := os.WriteFile(next, make([]byte, size), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestCrashWhileVoteLogIsCreated checks that a log which never had a vote is created again, and that
// one which may have lost its votes is refused.
func TestCrashWhileVoteLogIsCreated(t *testing.T) {
	for _, name := range []string{firstVoteFile, "0000000000000002.wal"} {
		for size := range int64(anchorBytes) {
			dir, log := t.TempDir(), &libraryLog{log: testLog(0)}
			w, _, err := openVoteLog(dir, log)
			if err != nil {
				t.Fatal(err)
			}
			first := filepath.Join(voteLogDir(dir), firstVoteFile)
			if err := errors.Join(w.Close(), os.Truncate(first, size), os.Rename(first, filepath.Join(voteLogDir(dir), name))); err != nil {
				t.Fatal(err)
			}
			w, _, err = openVoteLog(dir, log)
			if err == nil {
				err = w.Close()
			}
			if opens := name == firstVoteFile && size > 0; opens != (err == nil) {
				t.Errorf("%s with %d bytes: error %v", name, size, err)
			}
		}
	}
}

func savedProposal(seq uint64) *smartbftprotos.SavedMessage {
	return &smartbftprotos.SavedMessage{Content: &smartbftprotos.SavedMessage_ProposedRecord{
		ProposedRecord: &smartbftprotos.ProposedRecord{PrePrepare: &smartbftprotos.PrePrepare{Seq: seq}},
	}}
}

func savedCommit() *smartbftprotos.SavedMessage {
	return &smartbftprotos.SavedMessage{Content: &smartbftprotos.SavedMessage_Commit{Commit: commitOf(1, 0, 4)}}
}

func savedViewChange() *smartbftprotos.SavedMessage {
	return &smartbftprotos.SavedMessage{Content: &smartbftprotos.SavedMessage_ViewChange{ViewChange: &smartbftprotos.ViewChange{NextView: 3}}}
}
