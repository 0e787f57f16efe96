package federation

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// These are the amounts that the genesis allocates, in micro-units.
const (
	unit           = 1_000_000
	initialBalance = 50_000 * unit
	stake          = 20_000 * unit
)

// heartbeat returns how long validators wait for a silent leader in these tests.
func heartbeat() time.Duration { return site.Scale(2 * time.Second) }

// federation is a set of operators that share a ledger, together with funded client accounts.
type federation struct {
	*testing.T
	chain          string
	dir            string
	genesis        []byte
	operators      []*operator
	clients        []ed25519.PrivateKey
	byzantineCount int // number of validators that are expected to equivocate
}

// operator is one participant of a federation: an orchestrator process with a data directory, fixed
// API and mesh addresses, and in-process workers.
type operator struct {
	*site.Site
	fed        *federation
	name       string
	key        ed25519.PrivateKey
	mesh       string // multiaddr on which the mesh listens
	ledger     operatorv1connect.LedgerServiceClient
	meshClient operatorv1connect.MeshServiceClient

	workers        []*testWorker
	workersStarted bool
	kills          atomic.Int64 // number of times the orchestrator has been killed
}

// federationConfig describes the initial state of a federation.
type federationConfig struct {
	validators int
	workers    int // per operator
	clients    int
	observers  []string     // names of non-validator operators, which have enough funds for a stake and are not started
	flags      []string     // passed to every orchestrator
	rules      ledger.Rules // the default is version 1, in which the chain shows each job
}

// validityBlocks is the number of blocks for which a transaction stays valid. It is large because
// several blocks are produced per second and a test can take minutes.
const validityBlocks = 10_000

// newFederation prepares keys, data directories and a genesis without starting any process.
func newFederation(t *testing.T, c federationConfig) *federation {
	t.Helper()
	soaktest.SkipShort(t)
	if site.RaceEnabled && c.validators > 1 {
		t.Skip("multiple validators miss their heartbeats under the race detector; the tests of mesh/node check for races in one process")
	}
	f := &federation{T: t, chain: "e2e", dir: t.TempDir()}
	g := &ledgerv1.Genesis{ChainId: f.chain, TimeUs: time.Now().UnixMicro(), Params: ledger.DefaultParams()}
	g.Params.WindowBlocks = 2 * validityBlocks
	for i := range c.validators {
		o := f.addOperator(fmt.Sprintf("operator-%d", i+1), c)
		g.Validators = append(g.Validators, &ledgerv1.Validator{Key: o.public(), Name: o.name})
		g.Endowments = append(g.Endowments, &ledgerv1.Endowment{Key: o.public(), Balance: initialBalance, Stake: stake})
	}
	for _, name := range c.observers {
		g.Endowments = append(g.Endowments, &ledgerv1.Endowment{Key: f.addOperator(name, c).public(), Balance: initialBalance})
	}
	for i := range c.clients {
		seed := sha256.Sum256(fmt.Append(nil, "client ", i))
		key := ed25519.NewKeyFromSeed(seed[:])
		f.clients = append(f.clients, key)
		g.Endowments = append(g.Endowments, &ledgerv1.Endowment{Key: public(key), Balance: initialBalance})
	}
	ledger.SetRules(g, c.rules)
	var err error
	f.genesis, err = (proto.MarshalOptions{Deterministic: true}).Marshal(g)
	f.must(err)
	f.must(os.WriteFile(f.genesisFile(), f.genesis, 0o600))
	for _, o := range f.operators {
		o.Flags = append(o.Flags, f.meshFlags(o)...)
	}
	return f
}

// startFederation creates a federation, starts its validators and waits until they vote.
func startFederation(t *testing.T, c federationConfig) *federation {
	t.Helper()
	f := newFederation(t, c)
	f.launch(f.operators[:c.validators]...)
	f.awaitVoting(f.operators[:c.validators]...)
	return f
}

// addOperator adds an operator with a key and pre-admitted workers.
func (f *federation) addOperator(name string, c federationConfig) *operator {
	f.Helper()
	p := policy.Default()
	p.ReconnectGraceMs = uint32(site.Scale(3 * time.Second).Milliseconds())
	p.RingerPerMillion = 0 // Without ringers, every job comes from a client and must be paid for.
	o := &operator{Site: site.New(f.T, p, c.flags...), fed: f, name: name}
	f.Cleanup(o.checkNoPanics)
	o.Addr, o.mesh = site.FreeAddress(f), multiaddr(site.FreeAddress(f))
	var err error
	f.must(os.MkdirAll(o.Dir, 0o700))
	o.key, err = identity.Server(o.Dir)
	f.must(err)
	o.connectClients(o.Addr)
	for range c.workers {
		o.workers = append(o.workers, newTestWorker(name, len(o.workers)))
	}
	o.preAdmitWorkers()
	f.operators = append(f.operators, o)
	return o
}

// checkNoPanics searches the logs of the operator's processes, including killed ones, for panics
// and data races.
func (o *operator) checkNoPanics() {
	files, err := filepath.Glob(filepath.Join(o.LogDir, "*.log"))
	o.Must(err)
	for _, name := range files {
		logs, err := os.ReadFile(name)
		o.Must(err)
		for _, marker := range []string{"WARNING: DATA RACE", "panic: ", "fatal error: ", "panicked"} {
			if at := bytes.Index(logs, []byte(marker)); at >= 0 {
				o.Errorf("%s, %s: %s", o.name, filepath.Base(name), logs[at:min(len(logs), at+3000)])
			}
		}
	}
}

func (f *federation) genesisFile() string { return filepath.Join(f.dir, "genesis") }

func (f *federation) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// meshFlags returns the mesh flags for o, with all other operators as bootstrap peers.
func (f *federation) meshFlags(o *operator) []string {
	f.Helper()
	flags := []string{
		"--log-level", "info", "--node", o.name, "--mesh", "--mesh-genesis", f.genesisFile(), "--mesh-listen", o.mesh,
		"--mesh-heartbeat", heartbeat().String(), "--price-least", "1000",
	}
	for _, other := range f.operators {
		if other != o {
			flags = append(flags, "--mesh-bootstrap", other.address())
		}
	}
	return flags
}

// address returns the multiaddr, including the peer ID, at which peers reach the operator.
func (o *operator) address() string {
	o.Helper()
	id, err := mesh.PeerOf(o.public())
	o.Must(err)
	return o.mesh + "/p2p/" + id.String()
}

func (o *operator) public() ed25519.PublicKey { return public(o.key) }

// connectClients creates the operator's API clients for addr.
func (o *operator) connectClients(addr string) {
	o.Addr = ""
	o.Connect(addr)
	client := &http.Client{Transport: &http.Transport{}, Timeout: site.Timeout(90 * time.Second)}
	o.Cleanup(client.CloseIdleConnections)
	o.ledger = operatorv1connect.NewLedgerServiceClient(client, o.URL())
	o.meshClient = operatorv1connect.NewMeshServiceClient(client, o.URL())
}

// launch starts the orchestrators concurrently and waits until all of them serve.
func (f *federation) launch(all ...*operator) {
	f.Helper()
	for _, o := range all {
		args, address := o.ServeArgs()
		f.must(os.RemoveAll(address))
		var err error
		o.Server, err = o.Group.Start("orchestrator", args...)
		f.must(err)
	}
	ctx, cancel := context.WithTimeout(f.Context(), site.Timeout(30*time.Second))
	defer cancel()
	for _, o := range all {
		_, address := o.ServeArgs()
		if _, err := o.Server.AwaitFile(ctx, address); err != nil {
			f.Fatalf("%s: %v: %s", o.name, err, strings.Join(o.Group.LastLines("orchestrator", 5), "\n"))
		}
		o.startWorkers()
	}
}

// awaitVoting waits until each of the given operators reports the validator role.
func (f *federation) awaitVoting(all ...*operator) {
	f.Helper()
	for _, o := range all {
		o.Poll(o.name+" votes", func() bool { return o.ledgerStatus().GetConsensus().GetRole() == "validator" })
	}
}

// killCount returns the number of times the orchestrator has been killed.
func (o *operator) killCount() int { return int(o.kills.Load()) }

// kill kills the orchestrators simultaneously, as a power failure would.
func (f *federation) kill(all ...*operator) {
	for _, o := range all {
		o.kills.Add(1)
		o.Server.Signal(syscall.SIGKILL)
	}
	for _, o := range all {
		<-o.Server.Done()
	}
}

func (f *federation) freeze(all ...*operator) {
	for _, o := range all {
		o.Server.Signal(process.Suspend)
	}
}

func (f *federation) thaw(all ...*operator) {
	for _, o := range all {
		o.Server.Signal(process.Resume)
	}
}

// others returns all operators except the given ones.
func (f *federation) others(except ...*operator) []*operator {
	var rest []*operator
	for _, o := range f.operators {
		if !contains(except, o) {
			rest = append(rest, o)
		}
	}
	return rest
}

func contains(all []*operator, one *operator) bool {
	return slices.Contains(all, one)
}

// checkRunning stops the test if one of the orchestrators has exited.
func (f *federation) checkRunning(all ...*operator) {
	f.Helper()
	for _, o := range all {
		select {
		case <-o.Server.Done():
			f.Fatalf("%s exited unexpectedly: %s", o.name, strings.Join(o.Group.LastLines("orchestrator", 5), "\n"))
		default:
		}
	}
}

func multiaddr(hostport string) string {
	host, port, _ := strings.Cut(hostport, ":")
	return "/ip4/" + host + "/tcp/" + port
}

// admitPrimes uploads the primes module, which the test workers implement, and returns its name.
func (o *operator) admitPrimes() []byte {
	o.Helper()
	return o.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
}
