package node

import (
	"context"
	"crypto/ed25519"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestSurveyObjections(t *testing.T) {
	silent, ahead := report{name: "bert"}, report{name: "bert", answered: true, height: 6}
	named := func(r report) []report {
		r.configured = true
		return []report{r}
	}
	for name, c := range map[string]struct {
		survey
		waits bool
	}{
		"too few validators":              {survey{validators: 4, heights: []uint64{5}}, true},
		"one liar is ahead":               {survey{validators: 4, heights: []uint64{900, 5}}, false},
		"an honest validator is ahead":    {survey{validators: 4, heights: []uint64{6, 5, 6}}, true},
		"a follower is ahead of all":      {survey{validators: 4, heights: []uint64{5, 5}, peers: named(ahead)}, true},
		"a new set's peer is down":        {survey{validators: 4, heights: []uint64{5, 5}, peers: named(silent)}, false},
		"the flag and a silent peer":      {survey{validators: 4, heights: []uint64{5, 5}, fresh: true, peers: named(silent)}, true},
		"alone":                           {survey{validators: 1}, false},
		"restart while a peer is down":    {survey{validators: 1, hasLog: true, peers: named(silent)}, false},
		"a named peer is ahead":           {survey{validators: 1, hasLog: true, late: true, peers: named(ahead)}, true},
		"no log and a named peer is down": {survey{validators: 1, late: true, peers: named(silent)}, true},
		"no log and a stranger is down":   {survey{validators: 1, peers: []report{silent}}, true},
		"a stranger stays down":           {survey{validators: 1, late: true, peers: []report{silent}}, false},
		"a stranger never delivers":       {survey{validators: 1, late: true, peers: []report{ahead}}, false},
	} {
		if got := c.objection(5); (got != "") != c.waits {
			t.Errorf("%s: got the objection %q", name, got)
		}
	}
}

func TestObjectionNamesAnotherGenesis(t *testing.T) {
	if got := (survey{validators: 4, foreign: 3}).objection(5); !strings.Contains(got, "--mesh-genesis") {
		t.Errorf("got the objection %q", got)
	}
}

func FuzzParseVoted(f *testing.F) {
	f.Add([]byte(`{"ab lab":7}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if heights, err := parseVoted(raw); err == nil && heights == nil {
			t.Error("the record cannot be written to")
		}
	})
}

// addValidators adds the keys 1 to 3 to a ledger whose only validator is founder.
func (w *world) addValidators(founder *Node) {
	w.t.Helper()
	change := &ledgerv1.ValidatorChangeBody{Version: 2}
	for i := 1; i <= 3; i++ {
		change.Add = append(change.Add, &ledgerv1.Validator{Key: chaintest.Public(chaintest.Key(i))})
	}
	encoded, err := proto.Marshal(change)
	w.must(err)
	approval := &ledgerv1.ValidatorSignature{
		Validator: founder.Key(), Signature: ed25519.Sign(chaintest.Key(0), seal.ValidatorsText(chaintest.ChainID, encoded)),
	}
	w.submit(founder, transaction(founder, chaintest.Key(0), &ledgerv1.Action{Kind: &ledgerv1.Action_ValidatorSet{
		ValidatorSet: &ledgerv1.ValidatorChange{Body: encoded, Approvals: []*ledgerv1.ValidatorSignature{approval}},
	}}), ok)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// awaitObjection waits until n gives a reason for not voting that contains text.
func (w *world) awaitObjection(n *Node, text string) {
	w.t.Helper()
	w.await("the objection "+text, func() bool {
		s := n.Status()
		if s.Role == consensus.Validator {
			w.t.Fatalf("the validator votes at height %d", s.Height)
		}
		return strings.Contains(s.NotVoting, text)
	})
}

func TestFounderThatLosesItsDirectoryStartsNoSecondChain(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	founder := w.open(0)
	w.addValidators(founder)
	// The new validators start only now. Their votes are needed for the next block.
	others := []*Node{w.open(1), w.open(2), w.open(3)}
	w.ready(others...)
	w.submit(others[0], transfer(founder, 2000, 1), ok, founder)

	w.close(0)
	w.must(os.RemoveAll(filepath.Join(w.dirs[0], "mesh")))
	w.tune = func(_ int, c *Config) {
		c.Mesh.Bootstrap = nil
		c.FreshLog = true
	}
	w.awaitObjection(w.open(0), "has voted up to block 2")

	// Without the record, only the configured peer can tell it from a new ledger's founder.
	w.close(0)
	w.must(os.RemoveAll(w.dirs[0]))
	bootstrap := httptest.NewUnstartedServer(others[0].Mesh().BootstrapHandler())
	defer bootstrap.Close()
	w.tune = func(_ int, c *Config) {
		c.Mesh.Bootstrap = nil
		c.Mesh.BootstrapURLs = []string{"http://" + bootstrap.Listener.Addr().String()}
	}
	founder = w.open(0)
	w.awaitObjection(founder, "awaits peers")
	bootstrap.Start()
	w.awaitObjection(founder, "after the others have made a block")
	w.submit(others[0], transfer(founder, 2000, 2), ok, founder)
	w.ready(founder)
	w.agree(append(others, founder)...)
}

func TestCopyOfASoleValidatorsDirectoryDoesNotSign(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	original, follower := w.open(0), w.open(1)
	w.submit(original, transfer(original, 2000, 1), ok, follower)
	w.close(0)
	copied := filepath.Join(t.TempDir(), "copy")
	w.must(os.CopyFS(copied, os.DirFS(w.dirs[0])))
	original = w.open(0)
	w.submit(original, transfer(original, 2000, 2), ok, follower)
	w.close(0)

	// The copy knows its follower only from its peer store.
	w.dirs[0] = copied
	w.tune = func(_ int, c *Config) { c.Mesh.Bootstrap = nil }
	for range 2 { // A restart must not forget the finding.
		w.awaitObjection(w.open(0), "only validator at block 2")
		w.close(0)
	}
	w.tune = func(_ int, c *Config) { c.FreshLog = true }
	n := w.open(0)
	if o := w.submit(n, transfer(n, 2000, 3), ok, follower); o.Height != 3 {
		t.Errorf("the validator has continued with block %d, want 3", o.Height)
	}
}

func TestKeyThatRunsElsewhereDoesNotSign(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	// The maker signs with the validator's key, and a follower passes its blocks on.
	w.maker.Grow(1, 1)
	follower := w.open(1)
	_, err := follower.Chain().Accept(w.ctx(), w.maker.Blocks)
	w.must(err)
	n := w.open(0)
	w.awaitObjection(n, "only validator at block 1")
	w.await("gossip", follower.Mesh().HasTransactionPeers)
	next, err := w.maker.State.Propose(time.Now().UnixMicro(), n.Key(), nil)
	w.must(err)
	block := &ledgerv1.CertifiedBlock{Block: &ledgerv1.Block{Header: next.Header}, Certificate: w.maker.Certify(next.Header)}
	_, err = follower.Chain().Accept(w.ctx(), []*ledgerv1.CertifiedBlock{block})
	w.must(err)
	w.awaitObjection(n, "another process signs")
}

func TestRestoredValidatorsFetchAFollowersLaterBlocksBeforeTheySign(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 4)
	w.maker.Grow(3, 1)
	follower := w.open(4)
	_, err := follower.Chain().Accept(w.ctx(), w.maker.Blocks)
	w.must(err)
	w.close(4)
	// The validators find each other before they find the follower.
	bootstrap := httptest.NewUnstartedServer(nil)
	defer bootstrap.Close()
	w.tune = func(i int, c *Config) {
		c.FreshLog = true
		if i < 4 {
			c.Mesh.BootstrapURLs = []string{"http://" + bootstrap.Listener.Addr().String()}
		}
	}
	nodes := []*Node{w.open(0), w.open(1), w.open(2), w.open(3)}
	for _, n := range nodes {
		w.awaitObjection(n, "awaits peers")
	}
	bootstrap.Config.Handler = w.open(4).Mesh().BootstrapHandler()
	bootstrap.Start()
	w.ready(nodes...)
	for i, n := range nodes {
		if height := n.Chain().Height(); height != 3 {
			t.Errorf("validator %d votes at height %d, want 3", i, height)
		}
	}
}

type memoryMarkers struct{ names sync.Map }

func (m *memoryMarkers) Has(_ context.Context, name string) (bool, error) {
	_, found := m.names.Load(name)
	return found, nil
}

func (m *memoryMarkers) Add(_ context.Context, name string) error {
	m.names.Store(name, true)
	return nil
}

func TestClustersFounderThatLosesItsDiskStartsNoSecondChain(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	shared := &memoryMarkers{}
	w.tune = func(_ int, c *Config) { c.VotedMarkers = shared }
	founder := w.open(0)
	w.submit(founder, transfer(founder, 2000, 1), ok)
	w.close(0)
	w.must(os.RemoveAll(w.dirs[0]))
	w.awaitObjection(w.open(0), "only validator at block 0")
}

func TestRestoredValidatorWatchesForItsTwinUntilItIsNeeded(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 4)
	w.tune = func(_ int, c *Config) { c.Heartbeat = 300 * time.Millisecond }
	a := w.begin(4)[0]
	w.close(3)
	w.must(os.RemoveAll(w.dirs[3]))
	w.tune = func(_ int, c *Config) {
		c.Heartbeat = 300 * time.Millisecond
		c.Restored = true
	}
	restored := w.open(3)
	w.awaitObjection(restored, "after the others have made a block")
	w.submit(a, transfer(a, 2000, 1), ok, restored)
	w.awaitObjection(restored, "may still run elsewhere")
	w.close(2)
	w.await("gossip", restored.Mesh().HasTransactionPeers)
	w.submit(restored, transfer(restored, 2000, 2), ok, a)
}

func TestRestoreDoesNotHoldBackAChainThatWasCreatedLater(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := newWorld(t, 1)
	created := time.UnixMicro(w.maker.State.TimeUs())
	restoredAt := created.Add(time.Second)
	w.tune = func(_ int, c *Config) {
		c.Restored = true
		c.RestoredAt = restoredAt
	}
	w.awaitObjection(w.open(0), "--mesh-fresh-log")
	w.close(0)
	restoredAt = created.Add(-time.Second)
	w.ready(w.open(0))
}
