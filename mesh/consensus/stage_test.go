package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	cmt "github.com/cometbft/cometbft/consensus"
	typespb "github.com/cometbft/cometbft/proto/tendermint/types"
	"github.com/cometbft/cometbft/types"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	beat = 3 * time.Second // the default heartbeat
	// haltAfter is how long a quorum on a perfect network may take to commit a transaction.
	haltAfter = 40 * beat
)

// stage is a network of engines with the default timeouts, in simulated time. A test decides which
// frames arrive and when validators crash. The stage fails the test if the honest validators ever
// sign Votes for two blocks at one height, even if neither becomes a certificate, or if one of them
// contradicts itself, is accused, violates the protocol or fails.
//
// Players are numbered in the order of their keys, so player 0 leads the first blocks.
type stage struct {
	t        *testing.T
	dir      string
	genesis  *ledgerv1.ValidatorSet
	players  []*player
	txs      int
	freshLog bool // sets Config.FreshLog
	skipWait bool // sets Config.SkipUpgradeWait

	// These fields are set before the first player starts.
	perFrame time.Duration         // how long a player takes for each frame of a peer
	onPoll   func(context.Context) // if set, is called first by each poll of the peers' heights

	mu       sync.Mutex
	rule     rule
	delay    time.Duration
	votes    map[uint64]string // the block of the honest Votes, by height
	signed   map[string]string // the block of each honest vote in a round
	accused  map[Key]int       // reports of evidence
	evidence []*ledgerv1.RoundVotePair
}

// rule returns the frames that arrive in place of one that was sent. It runs under the stage's lock.
type rule func(from, to int, f frame) []frame

// player is one process. Two players have the same key if that key runs twice.
type player struct {
	number    int
	seed      int // of its key
	key       Key
	dir       string
	faulty    bool
	forgetful bool                   // it discards its vote log at every start
	wrap      func(*toy) Application // if set, replaces the ledger as the Application

	// The stage's lock guards these fields, which only the test's goroutine changes.
	end    *stageEnd // nil while the player is down
	ledger *toy
	engine *Engine
}

// play runs a test on a stage with n validators, none of which has started.
func play(t *testing.T, n int, test func(*stage)) {
	synctest.Test(t, func(t *testing.T) {
		s := &stage{t: t, dir: t.TempDir(), votes: map[uint64]string{}, signed: map[string]string{}, accused: map[Key]int{}}
		seeds := make([]int, n)
		for i := range seeds {
			seeds[i] = i
		}
		slices.SortFunc(seeds, func(a, b int) int { return slices.Compare(testKey(a)[32:], testKey(b)[32:]) })
		s.genesis = testSet(1, seeds...)
		for _, seed := range seeds {
			s.add(seed)
		}
		defer time.Sleep(beat) // Simulated time stops when the test returns, and the reactor's goroutines are still asleep.
		defer func() { s.stop(s.running()...) }()
		test(s)
	})
}

func (s *stage) add(seed int) *player {
	n := len(s.players)
	p := &player{number: n, seed: seed, key: testID(seed), dir: filepath.Join(s.dir, fmt.Sprint(n))}
	s.players = append(s.players, p)
	return p
}

// addTwin adds a second process with the key of player i, and makes both faulty. The twin's clock
// is off, so it proposes other blocks.
func (s *stage) addTwin(i int) int {
	twin := s.add(s.players[i].seed)
	twin.wrap = func(t *toy) Application { return skewed{toy: t, by: time.Millisecond} }
	twin.faulty = true
	s.players[i].faulty = true
	return twin.number
}

type skewed struct {
	*toy
	by time.Duration
}

func (a skewed) Propose(at Place, txs [][]byte, now time.Time) ([]byte, error) {
	return a.toy.Propose(at, txs, now.Add(a.by))
}

func (s *stage) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *stage) alter(r rule) { s.locked(func() { s.rule = r }) }

// only lets the frames arrive for which pass returns true. If pass is nil, all do.
func (s *stage) only(pass func(from, to int, f frame) bool) {
	s.alter(func(from, to int, f frame) []frame {
		if pass != nil && !pass(from, to, f) {
			return nil
		}
		return []frame{f}
	})
}

func (s *stage) running() []int {
	var up []int
	for _, p := range s.players {
		if p.end != nil {
			up = append(up, p.number)
		}
	}
	return up
}

// boot starts the players that are down, with the given exceptions.
func (s *stage) boot(except ...int) {
	for _, p := range s.players {
		if p.end == nil && !slices.Contains(except, p.number) {
			s.start(p)
		}
	}
	synctest.Wait()
}

func (s *stage) start(p *player) {
	if p.forgetful {
		s.must(os.RemoveAll(voteLogDir(p.dir)))
	}
	ledger, err := openToy(p.dir, p.key, s.genesis)
	s.must(err)
	var app Application = ledger
	if p.wrap != nil {
		app = p.wrap(ledger)
	}
	end := &stageEnd{s: s, p: p, queues: map[int]chan timedFrame{}, done: make(chan struct{})}
	engine, err := Open(Config{
		Chain: toyChain, Key: testKey(p.seed), Dir: p.dir, Application: app, Transport: end, Puller: stagePuller{s: s, p: p},
		FreshLog:            s.freshLog || p.forgetful,
		SkipUpgradeWait:     s.skipWait,
		Log:                 testLog(p.number),
		OnEquivocation:      func(e *ledgerv1.VotePair) { s.accuse(Key(e.Validator), nil) },
		OnRoundEquivocation: func(e *ledgerv1.RoundVotePair) { s.accuse(Key(e.Validator), e) },
	})
	s.must(err)
	s.locked(func() {
		p.ledger = ledger
		p.engine = engine
		p.end = end
	})
}

func (s *stage) accuse(k Key, e *ledgerv1.RoundVotePair) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accused[k]++
	if !slices.ContainsFunc(s.players, func(p *player) bool { return p.key == k && p.faulty }) {
		s.t.Errorf("the honest validator %s is accused", k)
	}
	if e == nil {
		return
	}
	s.evidence = append(s.evidence, e)
	for _, v := range []*ledgerv1.RoundVote{e.First, e.Second} {
		if !seal.Verify(e.Validator, seal.RoundVoteText(toyChain, e, v), v.Signature) {
			s.t.Errorf("the ledger would reject the evidence %v", e)
		}
	}
}

// stop ends players without damage to their files.
func (s *stage) stop(who ...int) {
	s.locked(func() {
		for _, i := range who {
			s.players[i].end = nil
		}
	})
	for _, i := range who {
		p := s.players[i]
		if status := p.engine.Status(); !p.faulty && (status.Restarts > 0 || status.Err != nil) {
			s.t.Errorf("player %d has failed: %+v", i, status)
		}
		s.must(errors.Join(p.engine.Close(), p.ledger.file.Close()))
	}
}

// crash ends players as a power failure does. Their WALs keep a random part of what was written
// after the last signature, which may even exclude that vote, and may end in garbage.
func (s *stage) crash(who ...int) {
	s.stop(who...)
	for _, i := range who {
		dir := s.players[i].dir
		raw, err := os.ReadFile(signedFile(dir))
		if err != nil {
			continue // It has never been a validator.
		}
		last, _, err := decodeSigned(raw)
		s.must(err)
		for _, height := range filesIn(voteLogDir(dir), "h*") {
			name := filepath.Join(height, walHead)
			wal, err := os.ReadFile(name)
			if err != nil {
				continue
			}
			synced := 0
			if filepath.Base(height) == fmt.Sprint("h", last.Step.Height) {
				synced = int(last.WALBytes)
			}
			wal = wal[:synced+rand.IntN(len(wal)-synced+1)]
			s.must(os.WriteFile(name, append(wal, make([]byte, rand.IntN(2)*100)...), 0o600))
		}
	}
}

func (s *stage) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// submit gives a new transaction to some players, or to all running ones.
func (s *stage) submit(who ...int) []byte {
	if len(who) == 0 {
		who = s.running()
	}
	s.txs++
	for _, i := range who {
		s.must(s.players[i].engine.Submit(s.t.Context(), toyTx(s.txs)))
	}
	return toyTx(s.txs)
}

// within reports whether ok becomes true within d.
func (s *stage) within(d time.Duration, ok func() bool) bool {
	for end := time.Now().Add(d); !ok(); time.Sleep(beat / 100) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// committed reports whether every honest player that is running has committed tx.
func (s *stage) committed(tx []byte) bool {
	return !slices.ContainsFunc(s.players, func(p *player) bool { return p.end != nil && !p.faulty && !p.ledger.has(tx) })
}

// await fails the test unless the honest players commit tx.
func (s *stage) await(tx []byte) {
	s.t.Helper()
	if s.within(haltAfter, func() bool { return s.committed(tx) }) {
		return
	}
	for _, i := range s.running() {
		raw, _ := os.ReadFile(signedFile(s.players[i].dir))
		last, _, _ := decodeSigned(raw)
		s.t.Logf("player %d last signed in %+v: %+v", i, last.Step, s.players[i].engine.Status())
		s.logWAL(filepath.Join(voteLogDir(s.players[i].dir), fmt.Sprint("h", s.players[i].ledger.Height()+1), walHead))
	}
	s.t.Fatal("the ledger has halted")
}

// logWAL logs the records of a WAL, from which a halt can be understood.
func (s *stage) logWAL(name string) {
	raw, _ := os.ReadFile(name)
	d := cmt.NewWALDecoder(bytes.NewReader(raw))
	for record, err := d.Decode(); err == nil; record, err = d.Decode() {
		text, _, _ := strings.Cut(fmt.Sprint(record.Msg), "\n")
		s.t.Logf("  %s %.120s", record.Time.Format("04:05.000"), text)
	}
}

// judge checks that a new transaction is committed, and that all chains agree.
func (s *stage) judge() {
	s.t.Helper()
	s.await(s.submit())
	blocks := map[uint64]string{}
	for _, p := range s.players {
		for h := uint64(1); p.ledger != nil && h <= p.ledger.Height(); h++ {
			b, err := p.ledger.Block(h)
			s.must(err)
			s.must(light.VerifyCertificate(b.Block.Header, s.genesis, b.Certificate))
			if other, ok := blocks[h]; ok && other != string(b.Block.Header) {
				s.t.Fatalf("the chain forks at height %d", h)
			}
			blocks[h] = string(b.Block.Header)
		}
	}
}

// witness checks the signatures in a frame of an honest player. The caller holds the lock.
func (s *stage) witness(p *player, f frame) {
	if f.kind == frameVote {
		v := new(ledgerv1.Vote)
		mustUnmarshal(f.body, v)
		if other, ok := s.votes[f.height]; ok && other != string(v.Block) {
			s.t.Errorf("honest validators have signed two blocks at height %d", f.height)
		}
		s.votes[f.height] = string(v.Block)
	}
	if v := voteIn(f); v != nil && int(v.ValidatorIndex) == s.indexOf(p) {
		at := fmt.Sprint(p.number, v.Height, v.Round, v.Type)
		if other, ok := s.signed[at]; ok && other != v.BlockID.Key() {
			s.t.Errorf("player %d has voted twice: %v", p.number, v)
		}
		s.signed[at] = v.BlockID.Key()
	}
}

// indexOf returns the index by which CometBFT knows a player.
func (s *stage) indexOf(p *player) int {
	index := 0
	for _, v := range s.genesis.Validators {
		if slices.Compare(addressOf(Key(v.Key)), addressOf(p.key)) < 0 {
			index++
		}
	}
	return index
}

// messageIn returns the reactor's message in a frame, or nil.
func messageIn(f frame) cmt.Message {
	if f.kind != frameComet {
		return nil
	}
	m, _ := decodeMessage(f.body[linkHeaderBytes:])
	return m
}

func voteIn(f frame) *types.Vote {
	if m, ok := messageIn(f).(*cmt.VoteMessage); ok {
		return m.Vote
	}
	return nil
}

func isPrecommit(f frame) bool {
	v := voteIn(f)
	return v != nil && v.Type == typespb.PrecommitType
}

// stageEnd is a player's Transport.
type stageEnd struct {
	s       *stage
	p       *player
	receive func(Key, []byte) error
	queues  map[int]chan timedFrame // by sender; guarded by the stage's lock
	done    chan struct{}
	wg      sync.WaitGroup
}

type timedFrame struct {
	encoded []byte
	due     time.Time
}

func (e *stageEnd) Receive(f func(Key, []byte) error) { e.receive = f }
func (e *stageEnd) Peers([]*ledgerv1.Validator, int)  {}

func (e *stageEnd) Send(to Key, encoded []byte) bool {
	s := e.s
	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := decodeFrame(encoded)
	if err != nil || len(encoded) > maxFrame {
		s.t.Errorf("player %d sends an invalid frame of %d bytes: %v", e.p.number, len(encoded), err)
	}
	if e.p.end != e {
		return true
	}
	if !e.p.faulty {
		s.witness(e.p, f)
	}
	for _, p := range s.players {
		if p.key != to || p.end == nil {
			continue
		}
		frames := []frame{f}
		if s.rule != nil {
			frames = s.rule(e.p.number, p.number, f)
		}
		for _, f := range frames {
			p.end.put(e.p, f)
		}
	}
	return true
}

// put queues a frame, unless the queue is full. The caller holds the stage's lock.
func (e *stageEnd) put(from *player, f frame) {
	queue := e.queues[from.number]
	if queue == nil {
		queue = make(chan timedFrame, 512)
		e.queues[from.number] = queue
		e.wg.Go(func() { e.serve(from, queue) })
	}
	select {
	case queue <- timedFrame{encoded: f.encode(), due: time.Now().Add(e.s.delay)}:
	default:
	}
}

func (e *stageEnd) serve(from *player, queue chan timedFrame) {
	for {
		select {
		case <-e.done:
			return
		case f := <-queue:
			time.Sleep(max(time.Until(f.due), e.s.perFrame))
			if err := e.receive(from.key, f.encoded); err != nil && !from.faulty {
				e.s.t.Errorf("player %d bans the honest player %d: %v", e.p.number, from.number, err)
			}
		}
	}
}

func (e *stageEnd) Close() error {
	close(e.done)
	e.wg.Wait()
	return nil
}

// stagePuller reads blocks from the honest players that are running. Each request is subject to the
// stage's rule, as a frame of kind 0.
type stagePuller struct {
	s *stage
	p *player
}

func (p stagePuller) sources() []*toy {
	s := p.s
	s.mu.Lock()
	defer s.mu.Unlock()
	var ledgers []*toy
	for _, o := range s.players {
		if o != p.p && o.end != nil && !o.faulty && (s.rule == nil || len(s.rule(o.number, p.p.number, frame{})) > 0) {
			ledgers = append(ledgers, o.ledger)
		}
	}
	return ledgers
}

func (p stagePuller) Target(ctx context.Context) (uint64, error) {
	if p.s.onPoll != nil {
		p.s.onPoll(ctx)
		if ctx.Err() != nil {
			return 0, ctx.Err()
		}
	}
	var heights []uint64
	for _, ledger := range p.sources() {
		heights = append(heights, ledger.Height())
	}
	return nthHighest(heights, light.Faults(len(p.s.genesis.Validators))), nil
}

func (p stagePuller) Pull(_ context.Context, from, to uint64, accept func(*ledgerv1.CertifiedBlock) error) error {
	for _, ledger := range p.sources() {
		for ; from <= min(to, ledger.Height()); from++ {
			b, err := ledger.Block(from)
			if err == nil {
				err = accept(b)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
