package consensus

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestWhichValidatorsMayVote(t *testing.T) {
	const waits, needsFlag = "after the others have made a block", "--mesh-fresh-log"
	for _, c := range []struct {
		name string
		standing
		want string // a part of the objection, or "" if the validator may vote
	}{
		{"new ledger", standing{}, ""},
		{"new ledger with one validator", standing{sole: true}, ""},
		{"restart", standing{hasLog: true, voted: true, height: 9, recorded: 8, signed: 9, inOffice: true}, ""},
		{"added before its first start", standing{height: 9, target: 9}, ""},
		{"in a set that made blocks without it", standing{height: 9, inOffice: true}, waits},
		{"signed the block that changed the set", standing{height: 9, signed: 9}, waits},
		{"wiped", standing{voted: true, height: 9, recorded: 9}, waits},
		{"restored with too many others", standing{voted: true, height: 9}, needsFlag},
		{"new ledger with a used name", standing{voted: true, recorded: 9}, "needs a new name"},
		{"restored, after one new block", standing{voted: true, newHead: true, watching: true}, "may still run elsewhere"},
		{"restored and needed", standing{voted: true, newHead: true, watching: true, needed: true}, ""},
		{"restored and needed before any new block", standing{voted: true, watching: true, needed: true}, waits},
		{"wiped, after a new block", standing{voted: true, height: 10, recorded: 9, newHead: true}, ""},
		{"wiped with its record, still catching up", standing{height: 14, target: 136}, "block 136"},
		{"wiped founder", standing{sole: true, voted: true, recorded: 3}, "up to block 3"},
		{"wiped founder with the flag", standing{sole: true, voted: true, recorded: 3, fresh: true}, "up to block 3"},
		{"older copy of chain and votes", standing{sole: true, hasLog: true, height: 2, recorded: 3}, "up to block 3"},
		{"restored sole validator", standing{sole: true, voted: true}, needsFlag},
		{"restored sole validator with the flag", standing{sole: true, voted: true, fresh: true}, ""},
		{"bare key of a sole validator", standing{sole: true, height: 5, signed: 5}, needsFlag},
		{"sole validator with its own chain and no record", standing{sole: true, height: 5, signed: 5, own: 5}, ""},
		{"twin with the flag", standing{twin: true, fresh: true, newHead: true}, "another process"},
	} {
		if got := c.objection(); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got the objection %q, want %q", c.name, got, c.want)
		}
	}
}

// A validator that catches up from peers that lag behind passes heights at which it has voted.
func TestOldBlockDoesNotEndTheWait(t *testing.T) {
	start := time.Now()
	s := supervisor{eligibility: eligibility{since: start, known: 13}}
	before, after := start.Add(-time.Second).UnixMicro(), start.Add(time.Second).UnixMicro()
	for _, c := range []struct {
		height uint64
		timeUs int64
		want   bool
	}{{14, before, false}, {13, after, false}, {14, after, true}} {
		if got := s.isNew(&ledgerv1.Header{Height: c.height, TimeUs: c.timeUs}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestVotesOfAnEarlierReleaseAfterARollbackAreNoSignOfACopy(t *testing.T) {
	dir := t.TempDir()
	log, err := openVoteLog(dir, 99)
	if err != nil {
		t.Fatal(err)
	}
	if err := log.record(finalStep(100), nil, nil); err != nil {
		t.Fatal(err)
	}
	s := supervisor{e: &Engine{cfg: Config{Dir: dir}}, eligibility: eligibility{own: 200}}
	if got := s.loggedHeight(); got != 100 {
		t.Errorf("the log covers block %d, want 100", got)
	}
	if err := os.WriteFile(filepath.Join(voteLogDir(dir), "1.wal"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := s.loggedHeight(); got != 201 {
		t.Errorf("with the earlier release's file, the log covers block %d, want 201", got)
	}
	if err := log.replaceOld(200); err != nil {
		t.Fatal(err)
	}
	if got := s.loggedHeight(); got != 200 {
		t.Errorf("after the next upgrade, the log covers block %d, want 200", got)
	}
}
