package workercmd

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/cmd/shardy/collector"
	"github.com/shardy-network/orchestrator/cmd/shardy/receipts"
	"github.com/shardy-network/orchestrator/cmd/shardy/relay"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const mebibyte = 1 << 20

// cacheName names the default cache of workers; see cmdline.CacheDir.
const cacheName = "modules"

type workerFlags struct {
	servers                         []string
	operators                       operatorFlags
	payment                         paymentFlags
	keyFile, ownerKeyFile, cacheDir string
	invitation, invitationFile      string
	privateMirrors                  bool
	guest                           guestFlags
	prefetch                        int
	mflops                          uint64
	maxChunkMiB                     uint64
	nice                            int
	engine, gpu                     string
	drain                           time.Duration
	dishonest                       string
	receiptsDir                     string
	receiptsMiB                     int64
	logFormat, logLevel             string
	requireConfinement              bool
}

func (f *workerFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringSliceVar(&f.servers, "server", []string{"http://127.0.0.1:7420"},
		"URL of the orchestrator; further URLs of the same operator (comma-separated or repeated) are used for failover")
	flags.StringVar(&f.keyFile, "key-file", cmdline.WorkerKeyFile(),
		"file with the worker's private key; created if it does not exist")
	flags.StringVar(&f.ownerKeyFile, "owner-key-file", "",
		"file with the private key of this worker's owner; workers with the same owner never check each other's results")
	flags.BoolVar(&f.privateMirrors, "private-mirrors", false,
		"also use mirrors and cluster members at private addresses; the operator can then reach into your network")
	flags.StringVar(&f.invitation, "invitation", "", "invitation to a pool (prefer --invitation-file or env "+
		invitationVariable+", because other users can see command lines)")
	flags.StringVar(&f.invitationFile, "invitation-file", "", "file with an invitation to a pool")
	f.guest.register(cmd)
	flags.IntVar(&f.prefetch, "prefetch", 0,
		"number of tasks to hold per sandbox, including the running one (default: enough to cover the round trip)")
	flags.Uint64Var(&f.maxChunkMiB, "max-chunk", 0,
		"largest input to accept, in MiB, rounded down to a power of two; 0 leaves the limit to the orchestrator")
	flags.Uint64Var(&f.mflops, "mflops", 0,
		"compute speed to claim, in MFLOPS; 0 claims the speed measured at startup, but at least 4000")
	flags.IntVar(&f.nice, "nice", 10, "niceness of task processes, from 0 (normal priority) to 19 (lowest)")
	daemon.EngineFlag(cmd, &f.engine)
	daemon.ConfinementFlag(flags, &f.requireConfinement)
	flags.StringVar(&f.gpu,
		"gpu", "", "run kernels on the GPU: the path of the wgpu-native library, or browser to run an installed Chromium headless as an additional worker with its own key")
	flags.StringVar(&f.cacheDir,
		"cache-dir", "", "directory for cached modules, shared data, compiled code and saved tasks; the value none disables both (default: the user's cache directory)")
	flags.StringVar(&f.receiptsDir, "receipts-dir", "",
		"directory for the receipts that orchestrators sign for this worker (default: next to the key file)")
	flags.Int64Var(&f.receiptsMiB, "receipts", 64,
		"disk space for receipts per orchestrator, in MiB; the oldest are deleted first; 0 keeps none")
	flags.DurationVar(&f.drain, "drain-timeout", 8*time.Second,
		"time allowed for finishing tasks after SIGTERM; unfinished tasks are then saved, or returned to the orchestrator")
	flags.StringVar(&f.dishonest,
		"dishonest", "", "misbehave, to demonstrate verification: lie (sign wrong results), collude (sign the same wrong results as other colluders) or drop (disconnect during a task)")
	flags.StringVar(&f.logFormat, "log-format", "text", "format of diagnostic output: text or json")
	flags.StringVar(&f.logLevel, "log-level", "info", "minimum level of diagnostic output: debug, info, warn or error")
	cmdline.GroupFlags(cmd, cmdline.CommonGroup, "server", "sandboxes", "memory", "gpu")
	groupGuestFlags(cmd)
	f.operators.register(cmd)
	f.payment.register(cmd)
	cmdline.GroupFlags(cmd, "Identity", "key-file", "owner-key-file", "invitation", "invitation-file", "display-name")
	cmdline.GroupFlags(cmd, "Task", "prefetch", "max-chunk", "mflops", "nice", "engine", "require-confinement",
		"drain-timeout")
	cmdline.GroupFlags(cmd, "Download and Storage", "private-mirrors", "cache-dir", "cache-size", "receipts-dir", "receipts")
	cmdline.GroupFlags(cmd, "Diagnostic", "dishonest", "log-format", "log-level")
}

// Command returns the command that runs a worker. The client's subcommands (list, describe
// and so on) are attached below it.
func Command() *cobra.Command { return command(nil) }

// Standalone returns the command for a program without a client. Its leave command also calls leaveService, which
// reports whether the installed service had the operator; see LeaveService.
func Standalone(leaveService func(cmd *cobra.Command, address string) (bool, error)) *cobra.Command {
	cmd := command(leaveService)
	cmd.AddCommand(addressCommand())
	return cmd
}

func command(leaveService func(*cobra.Command, string) (bool, error)) *cobra.Command {
	var f workerFlags
	cmd := &cobra.Command{
		Use:     "worker",
		Short:   "Run a worker, or manage an orchestrator's workers",
		Long:    "Run a worker. It connects to an orchestrator, passes a benchmark, runs tasks and returns signed results.\nThe subcommands manage the workers of an orchestrator.",
		Example: "  shardy worker --server http://127.0.0.1:7420 --sandboxes 2\n  shardy worker list",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			daemon.HandleHangup(cmd) // A worker reloads its settings without a signal.
			return f.run(cmd)
		},
	}
	f.register(cmd)
	cmd.AddCommand(recordCommand(), leaveCommand(leaveService))
	return cmd
}

func (f *workerFlags) run(cmd *cobra.Command) error {
	log, err := daemon.Logger(f.guest.logOutput(cmd.ErrOrStderr(), f.logFormat), f.logFormat, f.logLevel)
	if err != nil {
		return err
	}
	if err := f.check(cmd); err != nil {
		return err
	}
	served, err := f.chooseOperators(cmd)
	if err != nil {
		return cmdline.Usage(err)
	}
	if dir := filepath.Dir(f.keyFile); dir != "." {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	key, err := agent.LoadKey(f.keyFile)
	if err != nil {
		return err
	}
	f.payment.own = key.Public().(ed25519.PublicKey)
	wallet, err := f.wallet(key)
	if err != nil {
		return cmdline.Usage(err)
	}
	state, err := f.openStateOrJoin(cmd, log)
	if errors.Is(err, errJoined) || errors.Is(err, context.Canceled) {
		return nil
	} else if err != nil {
		return err
	}
	defer state.close()
	defer f.enterRoster(state, log)()
	return f.serve(cmd, state, &agentSet{
		operators: served,
		wallet:    wallet,
		named:     f.namedOperators,
		drop:      f.dishonest == "drop",
	}, log)
}

// serve completes the configuration of the agents, and runs them.
func (f *workerFlags) serve(cmd *cobra.Command, state stateDir, agents *agentSet, log *slog.Logger) (err error) {
	cacheDir := cmdline.CacheDir(f.cacheDir, cacheName)
	box := sandbox.Config{
		Engine:             f.engine,
		CacheDir:           cacheDir,
		Nice:               cmp.Or(f.nice, -1), // There, 0 selects the default, and a negative value no niceness.
		Background:         true,
		RequireConfinement: f.requireConfinement,
		Log:                log,
	}
	if err := box.Validate(); err != nil {
		return cmdline.Usage(err)
	}
	cfg := agent.Config{
		Key:      agents.wallet.Key,
		Prefetch: f.prefetch,
		Profile: &eventv1.Profile{
			Mflops:        f.mflops,
			MaxChunkBytes: f.maxChunkMiB * mebibyte,
		},
		Measure:        measureSpeed,
		CacheDir:       cacheDir,
		DrainTimeout:   f.drain,
		Version:        "shardy/" + cmdline.ReadBuildInfo().Version,
		Log:            log,
		PrivateMirrors: f.privateMirrors,
	}
	if f.ownerKeyFile != "" {
		cfg.OwnerKey, err = agent.LoadKey(f.ownerKeyFile)
		if err != nil {
			return err
		}
	}
	if f.receiptsMiB != 0 {
		var closeStore func() error
		if closeStore, err = f.keepReceipts(&cfg, log); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, closeStore()) }()
	}
	switch f.dishonest {
	case "lie":
		cfg.Dishonesty = lie
	case "collude":
		cfg.Dishonesty = collude
	}
	closeGPU, err := f.openGPU(cmd.Context(), &cfg)
	if err != nil {
		return err
	}
	defer closeGPU()
	agents.init(cfg, box)
	if err := agents.validate(); err != nil {
		return err
	}
	confinement, err := daemon.CheckConfinement(cmd.Context(), log, agents.confinement)
	if cmd.Context().Err() != nil {
		return nil // The worker was stopped while it started.
	} else if err != nil {
		return err
	}
	governor, stopGovernor, err := f.govern(cmd, state, agents)
	if err != nil {
		return err
	}
	defer stopGovernor()
	log.Info("worker", "key", fmt.Sprintf("%x", cfg.Key.Public()), "server", namedServers(agents.operators.Named),
		"sandboxes", governor.Report().Cores,
		"engine", f.engine, "confinement", confinement.String())
	stopBrowser, err := f.startBrowser(cmd.Context(), log, governor)
	if err != nil {
		return err
	}
	defer stopBrowser()
	defer quitAtSecondInterrupt(cmd.Context(), agents)()
	ctx, stop := context.WithCancel(cmd.Context())
	defer stop()
	go collector.Pace(ctx, collector.WorkerFloor)
	return agents.run(ctx)
}

// quitAtSecondInterrupt makes draining agents stop immediately when Ctrl+C is pressed a second
// time. A second SIGTERM has no such effect, because supervisors send it repeatedly.
func quitAtSecondInterrupt(ctx context.Context, agents *agentSet) (stop func() bool) {
	return context.AfterFunc(ctx, func() {
		again := make(chan os.Signal, 1)
		signal.Notify(again, os.Interrupt) // never stopped, since the process is about to exit
		<-again
		for _, a := range agents.list() {
			a.Quit()
		}
	})
}

// keepReceipts opens the receipt store and connects it to cfg.
func (f *workerFlags) keepReceipts(cfg *agent.Config, log *slog.Logger) (closeStore func() error, err error) {
	public := cfg.Key.Public().(ed25519.PublicKey)
	if f.receiptsDir != "" {
		return keepReceipts(cfg, f.receiptsDir, f.receiptsMiB, public, log)
	}
	closeStore, err = keepReceipts(cfg, receipts.Beside(f.keyFile), f.receiptsMiB, public, log)
	if err != nil { // The default directory is next to the key file, which may be on a read-only file system.
		log.Warn("cannot store receipts; set --receipts-dir to a writable directory", "error", err)
		return func() error { return nil }, nil
	}
	return closeStore, nil
}

// measureSpeed runs the same matrix products as the orchestrator's benchmark, so that the claimed
// speed matches the one that the orchestrator will measure.
func measureSpeed(ctx context.Context, r agent.Runner) (mflops uint64, err error) {
	q, err := challenge.NewCompute(1<<28, [challenge.NonceSize]byte{})
	if err != nil {
		return 0, err
	}
	metered, err := wasm.Rewrite(q.Module(), wasm.Options{})
	if err != nil {
		return 0, err
	}
	name := wasm.Name(metered)
	if err := r.Load(ctx, name, metered); err != nil {
		return 0, err
	}
	best := time.Duration(0)
	for range 2 {
		begin := time.Now()
		if _, err := r.Run(ctx, agent.Task{Module: name, Input: q.Input(), FuelLimit: q.Fuel()}); err != nil {
			return 0, err
		}
		if d := time.Since(begin); best == 0 || d < best {
			best = d
		}
	}
	return max(challenge.MilliGFLOPS(q.Work(), best), minClaimedMFlops), nil
}

// minClaimedMFlops is the least speed that a worker claims by default. A claim limits the tier for as
// long as the process runs, so a busy moment at the start must not lower it. The orchestrator's own
// measurement decides the tier, and is repeated if it falls short of the claim.
const minClaimedMFlops = 4_000

// lie corrupts one byte of a successful result. The corruption depends on the process ID, so
// separate dishonest workers disagree with each other.
func lie(t agent.Task, r *agent.Result) {
	if r.Status != eventv1.ResultStatus_RESULT_STATUS_OK || len(r.Output) == 0 {
		return
	}
	at := (t.Token ^ uint64(os.Getpid())) % uint64(len(r.Output))
	r.Output[at] ^= byte(1 + os.Getpid()%255)
}

// collude corrupts a successful result in the same way in every process.
func collude(_ agent.Task, r *agent.Result) {
	if r.Status == eventv1.ResultStatus_RESULT_STATUS_OK && len(r.Output) > 0 {
		r.Output[0] ^= 1
	}
}

const (
	// dropEvery is the number of tasks that a worker with --dishonest drop runs per dropped
	// connection.
	dropEvery = 3
	// dropDowntime is how long a worker with --dishonest drop stays disconnected. It exceeds the
	// default --drop-grace, because a worker that reconnects within that period keeps its tasks.
	dropDowntime = 2 * time.Second
)

// dropConnections routes the worker's connection through a relay to its first server only, and
// breaks the connection during every third task.
func dropConnections(cfg *agent.Config) (closeRelay func() error, err error) {
	u, err := url.Parse(cfg.Server)
	if err != nil {
		return nil, cmdline.Usage(err)
	}
	r, err := relay.Start(u.Host)
	if err != nil {
		return nil, err
	}
	u.Host = r.Addr()
	// otherwise the worker would fail over and keep its tasks
	cfg.Servers = nil
	cfg.OnlyNamed = true
	cfg.Server = u.String()
	cfg.Runner = &dropper{Runner: cfg.Runner, relay: r}
	return r.Close, nil
}

// dropper is a runner that cuts the worker's connection at the start of one in every dropEvery
// tasks.
type dropper struct {
	agent.Runner
	relay *relay.Relay
	tasks atomic.Uint64
}

func (d *dropper) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Job != "" && d.tasks.Add(1)%dropEvery == 0 {
		d.relay.Bar(dropDowntime)
		d.relay.CutAll()
	}
	return d.Runner.Run(ctx, t)
}
