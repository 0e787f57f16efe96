package consensus

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	cmt "github.com/cometbft/cometbft/consensus"
	cmttypes "github.com/cometbft/cometbft/consensus/types"
	"github.com/cometbft/cometbft/libs/bits"
	typespb "github.com/cometbft/cometbft/proto/tendermint/types"
	"github.com/cometbft/cometbft/types"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// testRounds returns the rounds of height 1 among four validators, led by the key with seed 0.
func testRounds(t testing.TB) roundChain {
	m, err := newMembers(testSet(1, 0, 1, 2, 3))
	if err != nil {
		t.Fatal(err)
	}
	return newRoundChain(toyChain, seal.HeaderHash(nil), Place{Height: 1, Proposer: testID(0)}, m)
}

// vote returns a signed vote of the key with the given seed, after edit has changed it.
func (r roundChain) vote(seed int, block types.BlockID, edit func(*types.Vote)) *cmt.VoteMessage {
	index, v := r.validators.GetByAddress(addressOf(testID(seed)))
	vote := &types.Vote{Type: typespb.PrevoteType, Height: r.height, BlockID: block, Timestamp: epoch, ValidatorAddress: v.Address, ValidatorIndex: index}
	if edit != nil {
		edit(vote)
	}
	signVote(r.id, vote, seed)
	return &cmt.VoteMessage{Vote: vote}
}

// proposal returns the messages with which the key with the given seed proposes bytes in round 0.
func (r roundChain) proposal(seed int, block []byte) []cmt.Message {
	parts := types.NewPartSetFromData(block, types.BlockPartSizeBytes)
	p := types.NewProposal(r.height, 0, -1, types.BlockID{Hash: parts.Hash(), PartSetHeader: parts.Header()})
	p.Signature = ed25519.Sign(testKey(seed), types.ProposalSignBytes(r.id, p.ToProto()))
	all := []cmt.Message{&cmt.ProposalMessage{Proposal: p}}
	for i := range int(parts.Total()) {
		all = append(all, &cmt.BlockPartMessage{Height: r.height, Part: parts.GetPart(i)})
	}
	return all
}

func (r roundChain) block(t testing.TB, size int, edit func(*typespb.Block)) []byte {
	block, err := r.genesis().MakeBlock(r.height, types.Txs{make([]byte, size)}, new(types.Commit), nil, addressOf(testID(0)))
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := block.ToProto()
	if err != nil {
		t.Fatal(err)
	}
	if edit != nil {
		edit(encoded)
	}
	raw, err := encoded.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func TestGate(t *testing.T) {
	r := testRounds(t)
	x, y := blockID("x"), blockID("y")
	claim := func(id types.BlockID) cmt.Message {
		return &cmt.VoteSetMaj23Message{Height: 1, Type: typespb.PrevoteType, BlockID: id}
	}
	forged := r.vote(1, x, nil)
	forged.Vote.Signature[0]++
	large := r.proposal(0, r.block(t, 150<<10, nil))
	withEvidence := r.block(t, 10, func(b *typespb.Block) { b.Evidence.Evidence = make([]typespb.Evidence, 1) })
	for name, c := range map[string]struct {
		messages           []cmt.Message
		admitted, reported int
		banned             bool
	}{
		"a repeated vote":          {messages: []cmt.Message{r.vote(1, x, nil), r.vote(1, x, nil)}, admitted: 1},
		"conflicting votes":        {messages: []cmt.Message{r.vote(1, x, nil), r.vote(1, y, nil), r.vote(1, types.BlockID{}, nil)}, admitted: 1, reported: 1},
		"a claimed conflict":       {messages: []cmt.Message{r.vote(1, x, nil), r.vote(1, y, nil), claim(y), r.vote(1, y, nil), r.vote(1, y, nil)}, admitted: 3, reported: 1},
		"two claims":               {messages: []cmt.Message{claim(x), claim(y)}, admitted: 1, banned: true},
		"a later round":            {messages: []cmt.Message{r.vote(1, x, func(v *types.Vote) { v.Round = 1 })}},
		"the height before":        {messages: []cmt.Message{r.vote(1, x, func(v *types.Vote) { v.Height--; v.Type = typespb.PrecommitType })}},
		"a forged vote":            {messages: []cmt.Message{forged}, banned: true},
		"an extension":             {messages: []cmt.Message{r.vote(1, x, func(v *types.Vote) { v.Extension = []byte{1} })}, banned: true},
		"another address":          {messages: []cmt.Message{r.vote(1, x, func(v *types.Vote) { v.ValidatorAddress = addressOf(testID(2)) })}, banned: true},
		"no such validator":        {messages: []cmt.Message{r.vote(1, x, func(v *types.Vote) { v.ValidatorIndex = 4 })}, banned: true},
		"another time":             {messages: []cmt.Message{r.vote(1, x, func(v *types.Vote) { v.Timestamp = epoch.Add(time.Second) })}, banned: true},
		"too many bits":            {messages: []cmt.Message{&cmt.ProposalPOLMessage{Height: 1, ProposalPOL: bits.NewBitArray(5)}}, banned: true},
		"a repeated block":         {messages: append(large, large...), admitted: 4},
		"an incomplete block":      {messages: large[:3], admitted: 1},
		"parts without a proposal": {messages: large[1:]},
		"another proposer":         {messages: r.proposal(1, r.block(t, 10, nil)), banned: true},
		"an oversized block":       {messages: r.proposal(0, make([]byte, 2*maxCometBlock)), banned: true},
		"a malformed block":        {messages: r.proposal(0, []byte("nonsense")), admitted: 1},
		"an unknown field":         {messages: r.proposal(0, append(r.block(t, 10, nil), 15<<3, 1)), admitted: 1},
		"a field outside the hash": {messages: r.proposal(0, r.block(t, 10, func(b *typespb.Block) { b.LastCommit.Round = 7 })), admitted: 1},
		"a block with evidence":    {messages: r.proposal(0, withEvidence), admitted: 1},
	} {
		admitted, reported, banned := 0, 0, false
		g := newGate(r, func(*ledgerv1.RoundVotePair) { reported++ })
		for _, m := range c.messages {
			passed, err := g.admit(testID(3), m, &cmttypes.RoundState{Height: 1, Validators: r.validators})
			admitted += len(passed)
			banned = banned || err != nil
		}
		if admitted != c.admitted || reported != c.reported || banned != c.banned {
			t.Errorf("%s: %d admitted, %d reported, banned %t; want %d, %d, %t", name, admitted, reported, banned, c.admitted, c.reported, c.banned)
		}
	}
}

// TestLedgerReadsRoundVotes checks that the ledger reconstructs the bytes that CometBFT signs.
func TestLedgerReadsRoundVotes(t *testing.T) {
	r := testRounds(t)
	for _, id := range []types.BlockID{{}, blockID("x")} {
		for _, round := range []int32{0, 300} {
			for _, kind := range []typespb.SignedMsgType{typespb.PrevoteType, typespb.PrecommitType} {
				v := &types.Vote{Type: kind, Height: 1 << 40, Round: round, BlockID: id, Timestamp: epoch}
				p := &ledgerv1.RoundVotePair{Height: 1 << 40, Parent: r.parent[:], Round: uint32(round), Precommit: kind == typespb.PrecommitType}
				got, want := seal.RoundVoteText(toyChain, p, roundVoteOf(v)), types.VoteSignBytes(r.id, v.ToProto())
				if string(got) != string(want) {
					t.Errorf("%v:\n got %x\nwant %x", v, got, want)
				}
			}
		}
	}
}

// injector sends frames to a player as a faulty validator that is not running.
type injector struct {
	s        *stage
	from, to *player
	header   linkHeader
}

// newInjector learns the session of a player whose rounds have begun.
func (s *stage) newInjector(from, to int) *injector {
	in := &injector{s: s, from: s.players[from], to: s.players[to], header: linkHeader{From: 1}}
	in.from.faulty = true
	s.only(func(sender, _ int, f frame) bool {
		if sender == to && f.kind == frameStatus && len(f.body) > 0 {
			in.header.To = binary.BigEndian.Uint64(f.body)
		}
		return voteIn(f) == nil
	})
	s.submit()
	time.Sleep(beat / 4)
	s.only(func(_, _ int, f frame) bool { return voteIn(f) == nil })
	return in
}

func (in *injector) send(message []byte) error {
	in.header.Sent++
	body, err := binary.Append(nil, binary.BigEndian, in.header)
	in.s.must(err)
	return in.to.engine.receive(in.from.key, frame{kind: frameComet, height: 1, body: append(body, message...)}.encode())
}

// TestFloodIsBounded has a validator send authentic but useless messages, and new sessions, to one whose
// height is stalled. Neither its WAL nor its goroutines may grow with them.
func TestFloodIsBounded(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.boot(playerD)
		in := s.newInjector(playerD, playerB)
		r, dir := testRounds(s.t), filepath.Join(voteLogDir(in.to.dir), "h1")
		junk := r.proposal(in.from.seed, make([]byte, 60<<10))[1]
		before := runtime.NumGoroutine()
		for i := range 500 {
			in.header.From++
			for _, m := range []cmt.Message{
				junk,
				r.vote(in.from.seed, blockID(fmt.Sprint(i)), nil),
				r.vote(in.from.seed, blockID("x"), func(v *types.Vote) { v.Round = int32(i + 1) }),
			} {
				s.must(in.send(encodeForTest(m)))
			}
		}
		if n := runtime.NumGoroutine() - before; n > 100 {
			s.t.Errorf("%d more goroutines", n)
		}
		s.stop(playerB)
		if n, err := walLength(dir); err != nil || n > 4<<10 {
			s.t.Errorf("the WAL has %d bytes: %v", n, err)
		}
		s.only(nil)
		s.boot(playerD)
		s.judge()
	})
}

// FuzzReceive sends a frame to a validator in the middle of a round, both as it is and as a message
// for CometBFT. The ledger must continue, and an error must earn a ban.
func FuzzReceive(f *testing.F) {
	r := testRounds(f)
	for _, m := range append(
		r.proposal(0, r.block(f, 10, nil)),
		r.vote(1, blockID("x"), func(v *types.Vote) { v.Round = 1 }),
		&cmt.NewRoundStepMessage{Height: 1, Round: 1 << 30, Step: cmttypes.RoundStepCommit, LastCommitRound: -1},
		&cmt.NewValidBlockMessage{Height: 1, BlockPartSetHeader: blockID("x").PartSetHeader, BlockParts: bits.NewBitArray(1), IsCommit: true},
		&cmt.HasVoteMessage{Height: 1, Type: typespb.PrevoteType, Index: 1 << 30},
		&cmt.VoteSetBitsMessage{Height: 1, Type: typespb.PrevoteType, Votes: bits.NewBitArray(4)},
	) {
		f.Add(encodeForTest(m))
	}
	for kind := frameIdle; kind <= frameTxs; kind++ {
		f.Add(frame{kind: kind, height: 1, body: encodePayload(toyTxs(100, 2))}.encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		play(t, 4, func(s *stage) {
			s.boot(playerD)
			in := s.newInjector(playerD, playerB)
			for _, err := range []error{in.send(b), in.to.engine.receive(in.from.key, b)} {
				if err != nil && !errors.Is(err, ErrFrame) {
					t.Error(err)
				}
			}
			s.only(nil)
			s.judge()
		})
	})
}

// TestForwardedTransactionsAreBounded checks that a peer cannot fill the pool, in number or in bytes, and
// regains its share when its transactions are committed.
func TestForwardedTransactionsAreBounded(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.boot(playerD)
		target := s.players[playerB].engine
		for _, c := range []struct{ size, want int }{{size: 0, want: 500}, {size: 60 << 10, want: 9}} {
			s.only(func(int, int, frame) bool { return false })
			for range 600 {
				s.txs++
				payload := encodePayload([][]byte{append(toyTx(s.txs), make([]byte, c.size)...)})
				s.must(target.receive(s.players[playerD].key, frame{kind: frameTxs, height: 1, body: payload}.encode()))
			}
			if n := target.Status().Pending; n != c.want {
				t.Errorf("%d transactions of %d bytes are pending, want %d", n, c.size, c.want)
			}
			s.only(nil)
			if !s.within(haltAfter, func() bool { return target.Status().Pending == 0 }) {
				t.Fatal("the transactions are not committed")
			}
		}
	})
}
