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
	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/mesh"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// What genesis gives, in micro-units.
const (
	unit           = 1_000_000
	initialBalance = 50_000 * unit
	stake          = 20_000 * unit
)

// heartbeat is how long a silent leader is waited for in these tests.
func heartbeat() time.Duration { return site.Scale(2 * time.Second) }

// federation is several operators on one ledger, and clients with money.
type federation struct {
	*testing.T
	chain          string
	dir            string
	genesis        []byte
	operators      []*operator
	clients        []ed25519.PrivateKey
	byzantineCount int // validators that vote for two blocks
}

// member is one of them: an orchestrator process with a folder, two addresses that stay, and hands that work for it.
type operator struct {
	*site.Site
	fed        *federation
	name       string
	key        ed25519.PrivateKey
	mesh       string // multiaddr that it listens on
	ledger     operatorv1connect.LedgerServiceClient
	meshClient operatorv1connect.MeshServiceClient

	workers        []*testWorker
	workersStarted bool
	kills          atomic.Int64 // how often
}

// charter says what a federation begins with.
type federationConfig struct {
	validators int
	workers    int // of every operator
	clients    int
	observers  []string // operators that are no validators, with money for a stake; not started
	flags      []string // of every orchestrator
}

// goodFor is for how many blocks transactions may be included: there are several a second, also where a test takes minutes.
const validityBlocks = 10_000

// found prepares keys, folders and a genesis, and starts nothing.
func newFederation(t *testing.T, c federationConfig) *federation {
	t.Helper()
	site.SkipShort(t)
	if site.RaceEnabled && c.validators > 1 {
		t.Skip("several validators do not keep their heartbeats under the race detector; mesh/node looks for races in one process")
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
	var err error
	f.genesis, err = (proto.MarshalOptions{Deterministic: true}).Marshal(g)
	f.must(err)
	f.must(os.WriteFile(f.genesisFile(), f.genesis, 0o600))
	for _, o := range f.operators {
		o.Flags = append(o.Flags, f.meshFlags(o)...)
	}
	return f
}

// federate founds a federation and starts its validators.
func startFederation(t *testing.T, c federationConfig) *federation {
	t.Helper()
	f := newFederation(t, c)
	f.launch(f.operators[:c.validators]...)
	f.awaitVoting(f.operators[:c.validators]...)
	return f
}

// settler makes an operator with a key and hands.
func (f *federation) addOperator(name string, c federationConfig) *operator {
	f.Helper()
	p := policy.Default()
	p.ReconnectGraceMs = uint32(site.Scale(3 * time.Second).Milliseconds())
	p.RingerPerMillion = 0 // every job is one that somebody asked for, and has to be paid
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

// unbroken looks at what the processes of an operator said, those that were killed included.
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

// meshFlags names all others as those to begin with.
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

// address is where others meet the operator.
func (o *operator) address() string {
	o.Helper()
	id, err := mesh.PeerOf(o.public())
	o.Must(err)
	return o.mesh + "/p2p/" + id.String()
}

func (o *operator) public() ed25519.PublicKey { return public(o.key) }

// join makes the clients for an address.
func (o *operator) connectClients(addr string) {
	o.Addr = ""
	o.Connect(addr)
	client := &http.Client{Transport: &http.Transport{}, Timeout: site.Timeout(90 * time.Second)}
	o.Cleanup(client.CloseIdleConnections)
	o.ledger = operatorv1connect.NewLedgerServiceClient(client, o.URL())
	o.meshClient = operatorv1connect.NewMeshServiceClient(client, o.URL())
}

// launch starts orchestrators side by side and waits until all of them serve.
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

// live waits until all of them vote.
func (f *federation) awaitVoting(all ...*operator) {
	f.Helper()
	for _, o := range all {
		o.Poll(o.name+" votes", func() bool { return o.ledgerStatus().GetConsensus().GetRole() == "validator" })
	}
}

// lives is how often the orchestrator was killed.
func (o *operator) killCount() int { return int(o.kills.Load()) }

// kill ends orchestrators at the same moment, as a power cut does.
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
		o.Server.Signal(syscall.SIGSTOP)
	}
}

func (f *federation) thaw(all ...*operator) {
	for _, o := range all {
		o.Server.Signal(syscall.SIGCONT)
	}
}

// others are all but these.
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

// running reports processes that ended although nobody ended them.
func (f *federation) checkRunning(all ...*operator) {
	f.Helper()
	for _, o := range all {
		select {
		case <-o.Server.Done():
			f.Fatalf("%s ended: %s", o.name, strings.Join(o.Group.LastLines("orchestrator", 5), "\n"))
		default:
		}
	}
}

func multiaddr(hostport string) string {
	host, port, _ := strings.Cut(hostport, ":")
	return "/ip4/" + host + "/tcp/" + port
}

// primes has an operator admit the module whose work its hands do.
func (o *operator) admitPrimes() []byte {
	o.Helper()
	return o.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
}
