package consensus

import (
	"crypto/ed25519"
	"crypto/sha256"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	cmt "github.com/cometbft/cometbft/consensus"
	cmted25519 "github.com/cometbft/cometbft/crypto/ed25519"
	"github.com/cometbft/cometbft/types"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

var (
	firstSeed = flag.Int("first-seed", 0, "seed of the first random network")
	networks  = flag.Int("networks", 0, "number of random networks of each kind; 0 selects the default")
)

// lossPercent is the share of frames that a random network loses while it has faults.
const lossPercent = 40

// TestRandomNetworks checks that networks of 4 and 7 validators neither fork nor halt. They suffer
// crashes that lose unsynced writes, partitions and lost frames. The network then becomes perfect,
// but as many validators as it tolerates stay down or faulty. A seed fixes the faults, but not the
// order in which goroutines run.
func TestRandomNetworks(t *testing.T) {
	n := *networks
	if n == 0 {
		n = soaktest.Size(1, 6, 100)
	}
	for name, prepare := range map[string]func(*randomNetwork){
		"honest":       func(*randomNetwork) {},
		"lying leader": (*randomNetwork).addLiar,
		"twins":        (*randomNetwork).addTwins,
	} {
		for seed := *firstSeed; seed < *firstSeed+n; seed++ {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				t.Parallel()
				t.Cleanup(func() {
					if t.Failed() {
						t.Logf("repeat with: go test ./mesh/consensus -run '%s' -first-seed %d -networks 1 -count 20", t.Name(), seed)
					}
				})
				play(t, []int{4, 7}[seed%2], func(s *stage) {
					r := &randomNetwork{stage: s, faults: rand.New(rand.NewPCG(uint64(seed), 1)), frames: rand.New(rand.NewPCG(uint64(seed), 2))}
					prepare(r)
					r.run()
				})
			})
		}
	}
}

type randomNetwork struct {
	*stage
	faults *rand.Rand // used by the test's goroutine
	frames *rand.Rand // used under the stage's lock, as are the fields below

	loss   int          // percent
	side   map[int]bool // the players on one side of a partition
	twin   int          // the second process of player 0; 0 if there is none
	second map[int]bool // the players that reach only the twin
	lies   bool         // both processes also forge and garble their frames
}

// addTwins runs the key of the first leader twice, as an operator does by mistake. Each peer is
// connected to one of the two processes at a time.
func (r *randomNetwork) addTwins() {
	r.twin = r.addTwin(0)
	r.divide()
}

// addLiar makes the first leader propose two blocks, of which one may be invalid, and lie in its votes.
func (r *randomNetwork) addLiar() {
	r.addTwins()
	r.lies = true
	r.players[0].forgetful = true
	r.players[r.twin].forgetful = true
	if r.faults.IntN(3) == 0 {
		r.players[r.twin].wrap = func(t *toy) Application { return wrongState{t} }
	}
}

type wrongState struct{ *toy }

func (a wrongState) Propose(at Place, txs [][]byte, now time.Time) ([]byte, error) {
	return a.toy.Propose(at, append(slices.Clone(txs), toyTx(-1)), now)
}

func (wrongState) Verify(Place, *ledgerv1.Block) error { return nil }

func (r *randomNetwork) subset() map[int]bool {
	set := map[int]bool{}
	for i := range r.players {
		set[i] = r.faults.IntN(3) == 0
	}
	return set
}

func (r *randomNetwork) divide() { r.locked(func() { r.second = r.subset() }) }

func (r *randomNetwork) run() {
	r.alter(r.carry)
	r.boot()
	// Quick faults interrupt single blocks, and slow ones let timeouts expire.
	pace := []time.Duration{beat / 20, beat / 3, beat}[r.faults.IntN(3)]
	for range 20 {
		r.addFault()
		if up := r.running(); len(up) > 0 {
			r.submit(up[r.faults.IntN(len(up)):]...)
		}
		time.Sleep(time.Duration(r.faults.Int64N(int64(pace))))
	}
	r.locked(func() {
		r.loss = 0
		r.side = nil
	})
	r.removeTolerated()
	r.judge()
	r.t.Logf("height %d, %d accusations", r.players[r.running()[0]].ledger.Height(), r.accusations())
}

func (r *randomNetwork) accusations() (n int) {
	r.locked(func() { n = r.accused[r.players[0].key] })
	return n
}

func (r *randomNetwork) addFault() {
	up := r.running()
	switch kind := r.faults.IntN(12); {
	case kind == 0:
		r.crash(up...)
	case kind <= 2 && len(up) > 0:
		r.crash(up[r.faults.IntN(len(up))])
	case kind == 3:
		r.locked(func() { r.side = r.subset() })
	case kind == 4 && r.twin != 0:
		r.divide()
	default:
		// A quarter of these periods have no loss, so that blocks are also decided between faults.
		loss := min(r.faults.IntN(4), 1) * lossPercent
		r.locked(func() {
			r.loss = loss
			r.side = nil
		})
		r.boot()
	}
}

// removeTolerated leaves exactly a quorum of honest validators running. A faulty validator either
// falls silent or carries on.
func (r *randomNetwork) removeTolerated() {
	n := len(r.genesis.Validators)
	order := r.faults.Perm(n)
	if r.twin != 0 {
		order = slices.Insert(slices.DeleteFunc(order, func(i int) bool { return i == 0 }), 0, 0)
	}
	down := order[:light.Faults(n)]
	switch {
	case r.twin != 0 && r.faults.IntN(2) == 0:
		down = down[1:]
	case r.twin != 0:
		down = append(slices.Clone(down), r.twin)
	}
	r.crash(slices.DeleteFunc(r.running(), func(i int) bool { return !slices.Contains(down, i) })...)
	r.boot(down...)
}

// carry is the network's rule.
func (r *randomNetwork) carry(from, to int, f frame) []frame {
	if r.side[from] != r.side[to] || r.frames.IntN(100) < r.loss || !r.connected(from, to) || !r.connected(to, from) {
		return nil
	}
	if !r.lies || !r.players[from].faulty {
		return []frame{f}
	}
	switch r.frames.IntN(12) {
	case 0:
		return nil
	case 1:
		f.body = slices.Clone(f.body)
		if len(f.body) > linkHeaderBytes {
			f.body[linkHeaderBytes+r.frames.IntN(len(f.body)-linkHeaderBytes)] ^= 1 << r.frames.IntN(8)
		}
	case 2, 3, 4:
		return []frame{r.forge(r.players[from], f)}
	}
	return []frame{f}
}

// connected reports false if a is a process of the key that runs twice, and b talks to the other one.
func (r *randomNetwork) connected(a, b int) bool {
	return !r.players[a].faulty || r.second[b] == (a == r.twin)
}

// forge replaces a player's own vote with a validly signed one for nothing, or for a block that
// does not exist.
func (r *randomNetwork) forge(p *player, f frame) frame {
	v := voteIn(f)
	if v == nil || int(v.ValidatorIndex) != r.indexOf(p) {
		return f
	}
	v.BlockID = types.BlockID{}
	if r.frames.IntN(2) == 0 {
		v.BlockID = blockID(fmt.Sprint(r.frames.Int()))
	}
	var parent []byte
	if b, err := p.ledger.Block(f.height - 1); err == nil {
		parent = b.Block.Header
	}
	hash := seal.HeaderHash(parent)
	signVote(seal.RoundChainID(toyChain, hash[:]), v, p.seed)
	f.body = append(f.body[:linkHeaderBytes:linkHeaderBytes], encodeForTest(&cmt.VoteMessage{Vote: v})...)
	return f
}

func blockID(name string) types.BlockID {
	hash := sha256.Sum256([]byte(name))
	return types.BlockID{Hash: hash[:], PartSetHeader: types.PartSetHeader{Total: 1, Hash: hash[:]}}
}

func signVote(chain string, v *types.Vote, seed int) {
	v.Signature = ed25519.Sign(testKey(seed), types.VoteSignBytes(chain, v.ToProto()))
}

func addressOf(k Key) []byte { return cmted25519.PubKey(k[:]).Address() }

func encodeForTest(m cmt.Message) []byte {
	message, err := cmt.MsgToProto(m)
	if err != nil {
		panic(err)
	}
	encoded, err := encodeMessage(message)
	if err != nil {
		panic(err)
	}
	return encoded
}
