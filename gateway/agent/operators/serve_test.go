package operators

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

var errBanned = errors.New("banned")

func keyOf(name byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{name}, 32))
}

func public(name byte) ed25519.PublicKey { return keyOf(name).Public().(ed25519.PublicKey) }

func endpoint(name byte) string { return "https://" + string(name) + ".example" }

// A network stands in for operators, each of which is named by a letter. Those from a to e have falling funds and
// rising prices. The operator x bans the worker, and i presents the key of a.
type network struct {
	mu      sync.Mutex
	up      string
	serving []byte
	starts  int
	unpaid  string // the operators to whose pay the worker objects
	group   *Group
}

func (n *network) RoundTrip(r *http.Request) (*http.Response, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !strings.Contains(n.up, r.URL.Host[:1]) {
		return nil, errors.New("unreachable")
	}
	answer := new(ledgerv1.OperatorDirectory)
	for _, name := range []byte(n.up) {
		o := &ledgerv1.WorkOffer{AtUs: time.Now().UnixMicro(), Endpoint: endpoint(name), PricePerMegafuel: uint64(name)}
		offer.Sign("c", o, keyOf(name))
		listed := &ledgerv1.ListedOperator{Offer: o, Account: &ledgerv1.AccountProof{Account: o.Key}}
		answer.Operators = append(answer.Operators, listed)
	}
	w := httptest.NewRecorder()
	_, err := w.WriteString(protojson.Format(answer))
	return w.Result(), err
}

func (n *network) serve(ctx context.Context, o *Operator, check func(ed25519.PublicKey) error) error {
	name := o.Servers[0][len("https://")]
	key := public(name)
	switch name {
	case 'x':
		return errBanned
	case 'i':
		key = public('a')
	default:
		time.Sleep(time.Second) // The impostor is faster.
	}
	if err := check(key); err != nil {
		return err
	}
	n.mu.Lock()
	n.serving = append(n.serving, name)
	n.starts++
	n.mu.Unlock()
	<-ctx.Done()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.serving = slices.DeleteFunc(n.serving, func(b byte) bool { return b == name })
	return nil
}

func (n *network) start(t *testing.T, cfg Config) (stop func()) {
	cfg.Serve = n.serve
	cfg.Log = slog.New(slog.DiscardHandler)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	cfg.Objects = func(o *Operator) bool { return strings.Contains(n.unpaid, o.Servers[0][len("https://"):][:1]) }
	n.group = NewGroup(cfg)
	go func() { ended <- n.group.Run(ctx) }()
	return func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// expect sets the running operators, lets virtual time pass, and checks which of them the worker serves.
func (n *network) expect(t *testing.T, up, want string) {
	t.Helper()
	n.mu.Lock()
	n.up = up
	n.mu.Unlock()
	time.Sleep(2 * offer.Expiry)
	n.mu.Lock()
	defer n.mu.Unlock()
	slices.Sort(n.serving)
	if string(n.serving) != want {
		t.Errorf("with %q running, the worker serves %q, want %q", up, n.serving, want)
	}
}

func (n *network) discovery(t *testing.T, file string) *Discovery {
	g := &ledgerv1.Genesis{ChainId: "c", Params: &ledgerv1.Params{}, Validators: []*ledgerv1.Validator{{Key: public('v')}}}
	for i, name := range []byte("edcbax") {
		g.Endowments = append(g.Endowments, &ledgerv1.Endowment{Key: public(name), Balance: 4 << (2 * i)})
	}
	encoded, _ := proto.Marshal(g)
	d, err := offer.NewDirectory(encoded)
	if err != nil {
		t.Fatal(err)
	}
	return &Discovery{Directory: d, Seeds: []string{endpoint('a')}, File: file, Limit: 3, SeedTransport: n, Transport: n}
}

func named(names string) (list []*Operator) {
	for _, name := range []byte(names) {
		list = append(list, &Operator{Servers: []string{endpoint(name)}})
	}
	return list
}

func TestWorkerFollowsFundedOperators(t *testing.T) {
	file := filepath.Join(t.TempDir(), "operators")
	synctest.Test(t, func(t *testing.T) {
		n := new(network)
		stop := n.start(t, Config{Discovery: n.discovery(t, file)})
		n.expect(t, "adz", "ad")
		n.expect(t, "abcdx", "abc")
		n.expect(t, "ce", "ce")
		n.expect(t, "", "")
		stop()
		defer n.start(t, Config{Named: named("b"), Discovery: n.discovery(t, file)})()
		n.expect(t, "bde", "bde")
	})
}

func TestRefusalsAndImpostorsDoNotAffectOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := new(network)
		list := named("abix")
		stop := n.start(t, Config{Named: list})
		n.expect(t, "", "b")
		stop()
		list[0].Key = public('a')
		defer n.start(t, Config{Named: list})()
		n.expect(t, "", "ab")
	})
}

func TestRunFailsWhenAllOperatorsRefuse(t *testing.T) {
	cfg := Config{Named: named("xx"), Serve: new(network).serve, Log: slog.New(slog.DiscardHandler)}
	err := NewGroup(cfg).Run(t.Context())
	if !errors.Is(err, errBanned) {
		t.Fatalf("got %v, want the refusal", err)
	}
}

func TestCachesAreSeparateAndBounded(t *testing.T) {
	root := t.TempDir()
	for i := range 40 {
		o := Operator{Servers: []string{endpoint('a')}, Key: []byte(strconv.Itoa(i))}
		if _, err := o.CacheDir(root); err != nil {
			t.Fatal(err)
		}
	}
	if entries, _ := os.ReadDir(root); len(entries) != MaxNamed+MaxDiscovered {
		t.Fatalf("%d caches remain", len(entries))
	}
}

func TestDiscoveryPrefersOperatorsThatPay(t *testing.T) {
	file := filepath.Join(t.TempDir(), "operators")
	synctest.Test(t, func(t *testing.T) {
		n := &network{unpaid: "b"}
		d := n.discovery(t, file)
		d.Limit = 1
		d.MinPrice = 'b'
		defer n.start(t, Config{Discovery: d})()
		n.expect(t, "ab", "b")
		n.expect(t, "abc", "c")
	})
}

func TestWorkerServesAsManyOperatorsAsFit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "operators")
	synctest.Test(t, func(t *testing.T) {
		n := new(network)
		defer n.start(t, Config{Discovery: n.discovery(t, file)})()
		n.group.Update(named("xde"), 3)
		n.expect(t, "abc", "ade")
		n.group.Update(named("xde"), 1)
		n.expect(t, "abc", "d")
		reasons := n.group.Unserved()
		if reasons[endpoint('x')] != "banned" || !strings.Contains(reasons[endpoint('e')], "total-memory") {
			t.Errorf("the reasons are %q", reasons)
		}
	})
}

func TestJoiningAndLeavingDoNotInterruptOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := new(network)
		defer n.start(t, Config{Named: named("a")})()
		n.expect(t, "", "a")
		n.group.Update(named("abi"), MaxNamed)
		n.expect(t, "", "ab")
		for _, names := range []string{"b", "", "c"} {
			n.group.Update(named(names), MaxNamed)
			n.expect(t, "", names)
		}
		if n.starts != 3 {
			t.Errorf("three operators were started %d times", n.starts)
		}
	})
}

func TestOnlyASingleOperatorMayChangeItsKey(t *testing.T) {
	keys := newKeyTable(t.Context(), knownKeys(t), slog.New(slog.DiscardHandler))
	list := named("ab")
	keys.update(list[:1], nil, false)
	if err := errors.Join(keys.check(list[0], public('c')), keys.check(list[0], public('b'))); err != nil {
		t.Fatal(err)
	}
	keys.update(list, nil, false)
	if keys.check(list[0], public('c')) == nil {
		t.Error("one of two operators changed its key")
	}
	list[1].Key = public('b')
	keys.update(list, nil, false)
	if keys.check(list[0], public('b')) == nil {
		t.Error("an operator kept the key that was stated for another")
	}
}
