// Package demo runs the whole system on one machine, with the orchestrator and the workers as
// separate processes.
//
// [Run] renders an image and evaluates a neural network on workers that return wrong results,
// disconnect and crash, after it has counted primes on workers that collude. It ends with a program
// that outlives all its workers. [RunFederation] runs several operators that share a ledger, compares
// their blocks and verifies their balances. Both compare every output with a reference and return an
// error unless all are correct.
//
// The demo has no privileged access to the running orchestrator. It is an ordinary client of the
// operator API.
package demo

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/agent"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ErrFlags reports an invalid configuration. ErrWrong reports an output or balance that failed
// verification.
var (
	ErrFlags = errors.New("invalid demo settings")
	ErrWrong = errors.New("demo verification failed")
)

// Config configures a demo. See Validate for the limits.
type Config struct {
	// DataDir must not contain an event log. If it is empty, a new temporary directory is used. The
	// directory is kept afterwards.
	DataDir   string
	Workers   int   // number of honest workers
	Liars     int   // number of workers that sign wrong results
	Droppers  int   // number of workers that disconnect during a task
	Colluders int   // number of workers that sign the same wrong results in an additional pipeline
	Log       Store // location of the event log; the default is Embedded
	// Processes is the number of orchestrator processes, by default 1. Several processes form a
	// cluster and require a log server.
	Processes int
	Quick     bool // use smaller workloads, which take at most 30 s on two cores
	JSON      bool
	Out       io.Writer // receives the summary
	Err       io.Writer // receives progress messages
	Terminal  bool      // Err is a terminal, so progress bars are redrawn in place

	// Binary is the executable for the orchestrator and the workers. The default is the running
	// executable.
	Binary string
}

// MaxWorkers is the largest number of worker processes in a demo, apart from the colluders.
const MaxWorkers = 32

// Validate rejects configurations with which the demo cannot succeed. The demo kills one honest
// worker. A verdict then needs two more honest workers, or three to outvote a dishonest one by the
// required margin of two. Dishonest workers return different wrong results, so more of them do not
// require more honest ones. However, a job has at most seven replicas, and dishonest workers must
// leave three of them to honest ones, or the referee would have to decide every job.
func (c Config) Validate() error {
	switch {
	case c.Log != Embedded && c.Log != Memory && c.Log != Server:
		return fmt.Errorf("%w: --log %q: must be %s, %s or %s", ErrFlags, c.Log, Embedded, Memory, Server)
	case c.Workers < 0 || c.Liars < 0 || c.Droppers < 0:
		return fmt.Errorf("%w: the number of workers cannot be negative", ErrFlags)
	case c.Colluders != 0 && c.Colluders != 2:
		return fmt.Errorf("%w: --colluders %d: must be 0, or 2 for both replicas of a job; shardy dev accepts other numbers", ErrFlags, c.Colluders)
	case c.Workers < 3:
		return fmt.Errorf("%w: --workers %d: must be at least 3, because the demo kills one honest worker and a verdict needs two", ErrFlags, c.Workers)
	case c.Liars > 0 && c.Workers < 4:
		return fmt.Errorf("%w: --liars %d: --workers must be at least 4, because the demo kills one honest worker and three are needed to outvote a dishonest one", ErrFlags, c.Liars)
	case c.Liars > 4:
		return fmt.Errorf("%w: --liars %d: must be at most 4, so that 3 of a job's 7 replicas are left for honest workers", ErrFlags, c.Liars)
	case c.Processes != 1 && c.Processes < 3 || c.Processes > MaxProcesses:
		return fmt.Errorf("%w: --processes %d: must be 1, or 3 to %d, because the demo kills one process and suspends another", ErrFlags, c.Processes, MaxProcesses)
	case c.Processes > 1 && c.Log != Server:
		return fmt.Errorf("%w: --log %s: several processes require --log server", ErrFlags, c.Log)
	case c.Workers+c.Liars+c.Droppers > MaxWorkers:
		return fmt.Errorf("%w: %d workers in total; the maximum is %d", ErrFlags, c.Workers+c.Liars+c.Droppers, MaxWorkers)
	}
	return nil
}

// Summary is the result of a demo. `shardy demo --json` prints it as its last line.
type Summary struct {
	Jobs               int        `json:"jobs"`
	Verified           int        `json:"verified"`
	DeadLettered       int        `json:"dead_lettered"`
	WrongResults       int        `json:"wrong_results"` // verified outputs that differ from the reference
	Mismatches         int        `json:"mismatches"`
	Reassigned         int        `json:"reassigned"`
	AckTimeouts        int        `json:"ack_timeouts"`
	HonestContradicted int        `json:"honest_contradicted"`
	LiarsContradicted  int        `json:"liars_contradicted"`
	Referee            int        `json:"referee"` // verdicts decided by the referee
	Accuracy           float64    `json:"accuracy"`
	Picture            string     `json:"picture"` // path of the rendered image
	Events             int        `json:"events"`
	Replayed           int        `json:"replayed_commands"`
	Divergences        int        `json:"divergences"`
	Seconds            float64    `json:"seconds"`
	DataDir            string     `json:"data_dir"`
	Killed             string     `json:"killed"`              // name of the worker that was killed during a task
	Collusion          *Collusion `json:"collusion,omitempty"` // nil without colluders
	LongTask           *LongTask  `json:"long_task,omitempty"`
	*ClusterSummary               // nil with a single process
}

// session is the state of a running demo.
type session struct {
	cfg     Config
	begin   time.Time
	dir     string
	group   *process.Group
	workers []*worker
	server  *process.Process // the orchestrator process that client talks to
	members []*member        // cluster members, starting with server; nil without a cluster
	node    string           // the orchestrator's node name
	flags   []string         // orchestrator flags other than those for the log
	logURL  string           // set if the log is read over the network
	client  *client
	console *console
	sum     Summary

	honestFlags    []string // further flags for the honest workers
	foreignWorkers int      // the workers of other operators that will connect
}

type worker struct {
	name string
	kind kind
	proc *process.Process
	key  string // public key in hexadecimal

	server string // the default is gatewayAddress
}

type kind string

const (
	honest   kind = "honest"
	liar     kind = "liar"
	colluder kind = "colluder"
	dropper  kind = "dropper"
)

// workload is one pipeline of the demo and its results.
type workload struct {
	title     string
	program   examples.Program
	quick     bool // the program has its smaller size, even in a full demo
	openInput bool // the pipeline is submitted as if more chunks followed
	pipeline  string
	completed *operatorv1.Pipeline
	chunks    int
	output    []byte
	assembled []byte
}

// Run runs the demo and returns its summary. The error wraps ErrWrong if an output differs from its
// reference.
func Run(ctx context.Context, cfg Config) (sum Summary, err error) {
	cfg.Processes = cmp.Or(cfg.Processes, 1)
	if cfg.Log == "" {
		cfg.Log = Embedded
	}
	if err := cfg.Validate(); err != nil {
		return Summary{}, err
	}
	d := &session{cfg: cfg, begin: time.Now(), console: newConsole(cfg.Err, cfg.Terminal), node: "demo"}
	if err := d.prepare(); err != nil {
		return Summary{}, err
	}
	defer d.group.Stop(5 * time.Second)
	defer func() {
		if err != nil && !errors.Is(err, ErrWrong) {
			d.console.printLogTail(d.group, d.server.Name)
		}
	}()
	if err := d.run(ctx); err != nil {
		return d.sum, err
	}
	d.sum.Seconds = float64(time.Since(d.begin).Milliseconds()) / 1000
	if err := d.report(); err != nil {
		return d.sum, err
	}
	if d.sum.WrongResults > 0 || d.sum.DeadLettered > 0 || d.sum.Verified != d.sum.Jobs || d.sum.Divergences > 0 {
		return d.sum, fmt.Errorf("%w: %d of %d jobs verified, %d wrong, %d divergences in the replay",
			ErrWrong, d.sum.Verified, d.sum.Jobs, d.sum.WrongResults, d.sum.Divergences)
	}
	return d.sum, nil
}

func (d *session) prepare() error {
	d.dir = d.cfg.DataDir
	if d.dir == "" {
		dir, err := os.MkdirTemp("", "shardy-demo-")
		if err != nil {
			return err
		}
		d.dir = dir
	}
	if _, err := os.Stat(orchestrator.LogDir(d.dir)); err == nil {
		return fmt.Errorf("%w: --data-dir %s already contains a log; choose a new directory, or inspect this one with: shardy serve --data-dir %s",
			ErrFlags, d.dir, safetext.QuoteShell(d.dir))
	}
	logs := filepath.Join(d.dir, "processes")
	if err := os.MkdirAll(logs, 0o700); err != nil {
		return err
	}
	d.sum.DataDir = d.dir
	d.group = &process.Group{Binary: d.cfg.Binary, LogDir: logs}
	return nil
}

func (d *session) run(ctx context.Context) error {
	if err := d.startServer(ctx); err != nil {
		return err
	}
	attacked, err := d.startCollusion(ctx)
	if err != nil {
		return err
	}
	if err := d.startWorkers(); err != nil {
		return err
	}
	closeTab := d.openTab(ctx)
	defer closeTab()
	if err := d.awaitWorkers(ctx); err != nil {
		return err
	}
	for _, p := range attacked {
		if err := d.finishCollusion(ctx, p); err != nil {
			return err
		}
	}
	workloads := []*workload{
		{title: "image", program: examples.NewPicture(d.cfg.Quick)},
		{title: "neural network", program: examples.NewCNN(d.cfg.Quick)},
	}
	for _, p := range workloads {
		if err := d.submit(ctx, p); err != nil {
			return fmt.Errorf("submit the %s: %w", p.title, err)
		}
	}
	if err := d.watch(ctx, workloads); err != nil {
		return err
	}
	if d.members != nil {
		if err := d.collectClusterStats(ctx); err != nil {
			return err
		}
	}
	closeTab()
	if err := d.runLongTask(ctx); err != nil {
		return fmt.Errorf("long task: %w", err)
	}
	return d.verify(ctx, append(attacked, workloads...))
}

// verify checks the outputs of the completed workloads, and then the log.
func (d *session) verify(ctx context.Context, workloads []*workload) error {
	for _, p := range workloads {
		if err := d.collect(ctx, p); err != nil {
			return fmt.Errorf("collect the %s: %w", p.title, err)
		}
	}
	if err := d.countEvents(ctx); err != nil {
		return err
	}
	if err := d.compare(ctx, workloads); err != nil {
		return err
	}
	if err := d.saveResults(workloads); err != nil {
		return err
	}
	return d.audit(ctx)
}

// startTimeout is how long a process may take to start serving. It allows for a busy machine.
const startTimeout = 2 * time.Minute

// startServer starts the orchestrator and waits until it is listening.
func (d *session) startServer(ctx context.Context) error {
	flags, err := d.startStore(ctx)
	if err != nil {
		return err
	}
	if d.cfg.Processes > 1 {
		d.sum.ClusterSummary = &ClusterSummary{Processes: d.cfg.Processes}
		return d.startMembers(ctx)
	}
	at := ""
	d.server, at, err = d.startProcess(ctx, "orchestrator", slices.Concat([]string{"--node", d.node}, flags, d.flags)...)
	if err != nil {
		return err
	}
	d.client = newClient(at)
	d.console.printf("%s: orchestrator is up at %s with data directory %s", d.node, at, d.dir)
	return nil
}

// startProcess starts an orchestrator process, waits until it is listening, and returns its URL.
func (d *session) startProcess(
	ctx context.Context, name string, flags ...string,
) (p *process.Process, at string, err error) {
	p, at, err = d.startListener(ctx, name, append([]string{"serve"}, flags...)...)
	if err != nil {
		return nil, "", err
	}
	return p, "http://" + at, nil
}

// startListener starts an orchestrator or a log server on a free loopback port, and returns its host:port.
func (d *session) startListener(ctx context.Context, name string, args ...string) (*process.Process, string, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	p, at, err := process.StartServer(ctx, d.group, name, slices.Concat(args, []string{"--listen", "127.0.0.1:0"})...)
	if err != nil {
		return nil, "", fmt.Errorf("%s: %w", name, err)
	}
	return p, at, nil
}

func (d *session) startWorkers() error {
	planned := d.planWorkers()
	for _, w := range planned {
		if err := d.startWorker(w); err != nil {
			return err
		}
	}
	d.console.printf("started %d workers for %s: %d honest, %d returning wrong results, %d disconnecting during tasks",
		len(planned), d.node, d.cfg.Workers, d.cfg.Liars, d.cfg.Droppers)
	return nil
}

func (d *session) startWorker(w *worker) error {
	key, err := agent.LoadKey(d.keyFile(w.name)) // Create the key here, so that the demo can map keys to workers.
	if err != nil {
		return err
	}
	w.key = hex.EncodeToString(key.Public().(ed25519.PublicKey))
	args := []string{
		"worker", "--server", cmp.Or(w.server, d.gatewayAddress(len(d.workers))), "--key-file", d.keyFile(w.name), "--sandboxes", "1",
		"--on-battery", "--state-dir", "none", "--no-display",
		// Claiming little speed and memory keeps the benchmarks short. That suffices, because
		// the jobs accept the lowest tier, and all workers share this machine.
		"--mflops", "400", "--memory", "64", "--nice", "0",
	}
	switch w.kind {
	case honest:
		args = append(args, d.honestFlags...)
	case liar:
		args = append(args, "--dishonest", "lie")
	case colluder:
		args = append(args, "--dishonest", "collude")
	case dropper:
		args = append(args, "--dishonest", "drop")
	}
	w.proc, err = d.group.Start(w.name, args...)
	if err != nil {
		return err
	}
	d.workers = append(d.workers, w)
	return nil
}

// gatewayAddress returns the address to which the i-th worker connects. Workers are spread evenly
// over the members.
func (d *session) gatewayAddress(i int) string {
	if d.members == nil {
		return d.client.address
	}
	return d.members[i%len(d.members)].address
}

// planWorkers returns the configured workers without starting them.
func (d *session) planWorkers() []*worker {
	var all []*worker
	for _, k := range []struct {
		n    int
		kind kind
	}{{n: d.cfg.Workers, kind: honest}, {n: d.cfg.Liars, kind: liar}, {n: d.cfg.Droppers, kind: dropper}} {
		for i := range k.n {
			all = append(all, &worker{name: fmt.Sprintf("%s-%d", k.kind, i+1), kind: k.kind})
		}
	}
	return all
}

func (d *session) keyFile(worker string) string {
	return filepath.Join(d.dir, "processes", worker+".key")
}
