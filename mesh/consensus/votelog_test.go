package consensus

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	cmttypes "github.com/cometbft/cometbft/consensus/types"
	typespb "github.com/cometbft/cometbft/proto/tendermint/types"
	"github.com/cometbft/cometbft/types"
)

// TestVoteLogRefusesToSignTwice checks the rule for signatures across a restart, in a directory whose
// name is no valid pattern.
func TestVoteLogRefusesToSignTwice(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data [1")
	prevote := step{Height: 5, Round: 1, Kind: stepPrevote}
	for i, c := range []struct {
		at   step
		text string
		want error
	}{
		{at: prevote, text: "a"},
		{at: prevote, text: "a"},
		{at: prevote, text: "b", want: errConflict},
		{at: step{Height: 5, Round: 0, Kind: stepPrecommit}, text: "a", want: errConflict},
		{at: step{Height: 5, Round: 2, Kind: stepPropose}, text: "b"},
		{at: finalStep(5), text: "c"},
		{at: finalStep(5), text: "d", want: errConflict},
		{at: step{Height: 5, Round: 9, Kind: stepPrevote}, text: "c", want: errConflict},
	} {
		l, err := openVoteLog(dir, 4)
		if err == nil {
			err = l.writeDecision(5, []byte("decision"))
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := l.record(c.at, []byte(c.text), nil); !errors.Is(err, c.want) {
			t.Errorf("signature %d: got %v, want %v", i, err, c.want)
		}
	}
	if _, err := openVoteLog(dir, 5); err != nil || len(filesIn(voteLogDir(dir), "*")) != 1 {
		t.Errorf("after the block, the log has %q: %v", filesIn(voteLogDir(dir), "*"), err)
	}
	for _, height := range []uint64{3, 4} {
		if _, err := openVoteLog(dir, height); !errors.Is(err, errAhead) {
			t.Errorf("with a chain that has gone back to height %d: %v", height, err)
		}
	}
}

// FuzzVoteLog checks that any content of the files is either accepted or reported as damage.
func FuzzVoteLog(f *testing.F) {
	f.Add([]byte("nonsense"), int64(0))
	f.Add(make([]byte, 100), int64(8))
	f.Fuzz(func(t *testing.T, b []byte, synced int64) {
		if _, _, err := decodeSigned(b); err != nil && !errors.Is(err, errDamaged) {
			t.Error(err)
		}
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, walHead), b, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := repairWAL(dir, synced); err != nil && !errors.Is(err, errDamaged) {
			t.Error(err)
		}
	})
}

// TestSignerKeepsTheLock checks that a key which has precommitted a block prevotes against it only after
// a later majority, even if CometBFT has forgotten the lock.
func TestSignerKeepsTheLock(t *testing.T) {
	r, dir := testRounds(t), t.TempDir()
	votes := cmttypes.NewHeightVoteSet(r.id, r.height, r.validators)
	sign := func(kind typespb.SignedMsgType, round int32, block string) error {
		log, err := openVoteLog(dir, 0)
		if err != nil {
			t.Fatal(err)
		}
		in := &instance{e: &Engine{cfg: Config{Key: testKey(0)}}, votes: log}
		in.ctx, in.cancel = context.WithCancel(t.Context())
		v := r.vote(0, blockID(block), func(v *types.Vote) { v.Type = kind; v.Round = round })
		return signer{in: in, height: r.height, votes: votes}.SignVote(r.id, v.Vote.ToProto())
	}
	if err := errors.Join(sign(typespb.PrecommitType, 0, "x"), sign(typespb.PrevoteType, 1, "x")); err != nil {
		t.Fatal(err)
	}
	if sign(typespb.PrevoteType, 2, "y") == nil {
		t.Error("the key has prevoted against its lock")
	}
	for seed := 1; seed < 4; seed++ {
		if _, err := votes.AddVote(r.vote(seed, blockID("y"), func(v *types.Vote) { v.Round = 1 }).Vote, "peer", false); err != nil {
			t.Fatal(err)
		}
	}
	if err := sign(typespb.PrevoteType, 2, "y"); err != nil {
		t.Errorf("after a majority for another block: %v", err)
	}
}
