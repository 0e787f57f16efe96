package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"strings"

	dbm "github.com/cometbft/cometbft-db"
	abciclient "github.com/cometbft/cometbft/abci/client"
	"github.com/cometbft/cometbft/config"
	cmt "github.com/cometbft/cometbft/consensus"
	cmttypes "github.com/cometbft/cometbft/consensus/types"
	"github.com/cometbft/cometbft/libs/log"
	"github.com/cometbft/cometbft/mempool"
	"github.com/cometbft/cometbft/p2p"
	conspb "github.com/cometbft/cometbft/proto/tendermint/consensus"
	typespb "github.com/cometbft/cometbft/proto/tendermint/types"
	"github.com/cometbft/cometbft/proxy"
	sm "github.com/cometbft/cometbft/state"
	"github.com/cometbft/cometbft/store"
	"github.com/cometbft/cometbft/types"
)

// comet runs CometBFT for one ballot. Its stores are in memory; its WAL is part of the vote log.
type comet struct {
	b       *ballot
	session uint64 // random and not zero; distinguishes this run from earlier ones at the same height
	state   *cmt.State
	reactor *cmt.Reactor
	bus     *types.EventBus
	links   map[Key]*link // not modified after the start
	gate    *gate
}

// startComet starts CometBFT, which first replays the WAL of an earlier run.
func startComet(b *ballot) (*comet, error) {
	wal, err := b.in.votes.prepareWAL(b.at.Height)
	if err != nil {
		return nil, err
	}
	genesis := b.rounds.genesis()
	states := sm.NewStore(dbm.NewMemDB(), sm.StoreOptions{DiscardABCIResponses: true})
	if err := states.Save(genesis); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLibrary, err)
	}
	c := &comet{
		b: b, session: rand.Uint64() | 1, bus: types.NewEventBus(), links: map[Key]*link{},
		gate: newGate(b.rounds, b.e.reportRoundVotes),
	}
	for _, k := range b.peers {
		c.links[k] = newLink(c, k)
	}
	blocks := decisionStore{BlockStore: store.NewBlockStore(dbm.NewMemDB()), b: b}
	pool, logs := new(mempool.NopMempool), cometLog{in: b.in}
	app := proxy.NewAppConnConsensus(abciclient.NewLocalClient(nil, &proposals{b: b}), proxy.NopMetrics())
	executor := sm.NewBlockExecutor(states, logs, app, pool, sm.EmptyEvidencePool{}, blocks)
	c.state = cmt.NewState(b.e.cfg.cometConfig(wal), genesis, executor, blocks, pool, sm.EmptyEvidencePool{})
	c.state.SetLogger(logs)
	c.state.SetPrivValidator(signer{in: b.in, height: b.rounds.height, votes: c.state.GetRoundState().Votes})
	c.reactor = cmt.NewReactor(c.state, false)
	c.reactor.SetEventBus(c.bus)
	c.reactor.SetSwitch(&cometSwitch{links: c.links})
	if err := c.restoreClaims(filepath.Dir(wal)); err != nil {
		return nil, err
	}
	last, err := b.in.votes.lastVote(b.at.Height)
	if err != nil {
		return nil, err
	}
	if err := c.bus.Start(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLibrary, err)
	}
	if err := c.reactor.Start(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLibrary, errors.Join(err, c.bus.Stop()))
	}
	if last != nil {
		// A crash can fall between signing a vote and writing it to the WAL. If the replay then
		// arrives at another vote, the signer refuses it, and the round would lack this validator.
		_, _ = c.state.AddVote(last, "") // It only queues the vote.
	}
	for _, l := range c.links {
		l.sendStatus()
	}
	return c, nil
}

// restoreClaims makes the replay of the WAL in dir count the same votes as the earlier run did. CometBFT
// counts a faulty validator's second vote only after a peer has claimed a majority for that block, but
// does not write claims to its WAL. A replay could thus miss a majority, and forget the lock on a block
// that this validator has precommitted.
func (c *comet) restoreClaims(dir string) error {
	votes, err := votesInWAL(dir)
	if err != nil {
		return err
	}
	sets := c.state.GetRoundState().Votes
	for i, v := range votes {
		if !c.gate.recall(v) {
			continue
		}
		// A claim needs the vote sets of its round. Any vote from a new peer creates them, even this
		// invalid one.
		claimant := p2p.ID(fmt.Sprint("replay ", i))
		_, _ = sets.AddVote(&types.Vote{Type: v.Type, Round: v.Round}, claimant, false)
		if err := sets.SetPeerMaj23(v.Round, v.Type, claimant, v.BlockID); err != nil {
			return fmt.Errorf("%w: %w", ErrLibrary, err)
		}
	}
	return nil
}

// cometConfig returns CometBFT's configuration. Its timeouts for proposals and prevotes grow with
// every round, so the validators also agree over links that are slower than the heartbeat assumes.
func (c Config) cometConfig(wal string) *config.ConsensusConfig {
	cfg := config.DefaultConsensusConfig()
	cfg.SetWalFile(wal)
	cfg.CreateEmptyBlocks = false
	cfg.TimeoutCommit = c.BatchInterval // CometBFT also waits this long before the first round.
	cfg.TimeoutPropose = c.Heartbeat / 2
	cfg.TimeoutProposeDelta = c.Heartbeat / 4
	cfg.TimeoutPrevote = c.Heartbeat / 10
	cfg.TimeoutPrevoteDelta = c.Heartbeat / 10
	cfg.TimeoutPrecommit = c.Heartbeat / 10
	// A validator that returns after a long stall waits this out in every round that it has missed. A
	// precommit that arrives after the timeout still counts.
	cfg.TimeoutPrecommitDelta = 0
	cfg.PeerGossipSleepDuration = c.Tick / 10
	cfg.PeerQueryMaj23SleepDuration = c.Tick
	return cfg
}

// receive handles a frame with a link header.
func (c *comet) receive(from Key, f frame) error {
	l := c.links[from]
	body, err := l.receive(f)
	if err != nil || body == nil {
		return err
	}
	message, err := decodeMessage(body)
	if err == nil {
		var admitted []cmt.Message
		admitted, err = c.gate.admit(from, message, c.state.GetRoundState())
		for _, m := range admitted {
			err = errors.Join(err, l.deliver(m))
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrFrame, err)
	}
	return nil
}

func (c *comet) repeat() {
	for _, l := range c.links {
		l.repeat()
	}
	if rs := c.state.GetRoundState(); rs.Step == cmttypes.RoundStepCommit {
		c.spreadCommit(rs.Votes.Precommits(rs.CommitRound))
	}
}

// spreadCommit sends every peer the precommits of a block that this validator has yet to receive.
// CometBFT waits for the block without a timeout, and gossips precommits only to peers in the same
// round. Peers that lacked one of the precommits may have moved to the next round, and would wait
// there for this validator forever.
func (c *comet) spreadCommit(precommits *types.VoteSet) {
	id, _ := precommits.TwoThirdsMajority()
	for _, l := range c.links {
		l.sendCurrent(&conspb.VoteSetMaj23{
			Height: precommits.GetHeight(), Round: precommits.GetRound(), Type: typespb.PrecommitType, BlockID: id.ToProto(),
		})
		for i := range int32(precommits.Size()) {
			if v := precommits.GetByIndex(i); v != nil {
				l.sendCurrent(&conspb.Vote{Vote: v.ToProto()})
			}
		}
	}
}

// stop waits until CometBFT no longer signs or writes. Its gossip goroutines end within a few ticks.
func (c *comet) stop() {
	for _, l := range c.links {
		l.close()
	}
	_ = c.reactor.Stop() // The only error is that of a service that has already stopped.
	_ = c.bus.Stop()
	c.b.in.files.closeMany()
}

// cometSwitch is the part of CometBFT's peer manager that the reactor uses.
type cometSwitch struct {
	p2p.Switcher // nil
	links        map[Key]*link
}

// noPeers is enough for the reactor, which looks peers up only for statistics.
var noPeers = p2p.NewPeerSet()

func (*cometSwitch) Peers() p2p.IPeerSet { return noPeers }

// StopPeerForError is called while the reactor handles a message of that peer.
func (*cometSwitch) StopPeerForError(p p2p.Peer, reason any) {
	if r, ok := p.(*remote); ok {
		r.violation = fmt.Errorf("%v", reason)
	}
}

func (s *cometSwitch) TryBroadcast(e p2p.Envelope) { s.BroadcastAsync(e) }

func (s *cometSwitch) BroadcastAsync(e p2p.Envelope) {
	for _, l := range s.links {
		l.sendCurrent(e.Message)
	}
}

// cometLog receives CometBFT's log. CometBFT only logs some failures after which it stops voting or
// votes without its earlier state, so cometLog ends the instance for those.
type cometLog struct{ in *instance }

func (cometLog) Debug(string, ...any)     {}
func (cometLog) Warn(string, ...any)      {}
func (l cometLog) With(...any) log.Logger { return l }

// Info collects the WAL when it logs that it is stopping; see walFiles.
func (l cometLog) Info(_ string, values ...any) {
	for _, v := range values {
		if wal, ok := v.(*cmt.BaseWAL); ok {
			l.in.files.add(wal)
		}
	}
}

func (l cometLog) Error(text string, values ...any) {
	l.in.e.log.Debug("CometBFT logged an error", append([]any{"text", text}, values...)...)
	for _, v := range values {
		var file *fs.PathError
		if err, ok := v.(error); ok && errors.As(err, &file) {
			l.in.fail(err)
		}
	}
	if strings.HasPrefix(text, "CONSENSUS FAILURE") || strings.Contains(text, "catchup replay") {
		l.in.fail(fmt.Errorf("%w: %s: %v", ErrLibrary, text, values))
	}
}
