package orchestrator

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/host/deleter"
	"github.com/shardy-network/orchestrator/actors/host/membership"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/cmd/internal/server"
	"github.com/shardy-network/orchestrator/cmd/internal/server/autotls"
	"github.com/shardy-network/orchestrator/cmd/shardy/collector"
	"github.com/shardy-network/orchestrator/cmd/shardy/logserver"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
	"github.com/shardy-network/orchestrator/gateway/download"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/referee"
	"github.com/shardy-network/orchestrator/projections/dashboard"
	"github.com/shardy-network/orchestrator/projections/leaderboard"
	"github.com/shardy-network/orchestrator/projections/metrics"
	"github.com/shardy-network/orchestrator/projections/pools"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Orchestrator is the server process. It owns all of its components and closes them in the reverse
// order of their creation.
type Orchestrator struct {
	cfg     Config
	started time.Time

	storage  stores
	views    views
	policy   currentPolicy
	ledger   sharedLedger
	reloader reloader
	backups  backups
	history  history
	pauses   diskPauses
	cluster  *clusterNode // nil outside a cluster

	member       *membership.Membership // nil unless the log is remote
	logServer    *logserver.Server      // nil unless the log is served
	gate         *deleter.Gate          // content is written through its store
	deleter      *deleter.Deleter
	sandboxes    []*sandbox.Sandbox
	refereeSaves *saves.Dir // nil without a data directory
	referee      *referee.Referee
	metrics      *metrics.Metrics
	host         *host.Host
	pools        *pools.Directory
	gateway      *gateway.Gateway
	release      *download.WorkerRelease // nil if no workers are offered
	api          *operator.API
	dashboard    *dashboard.Dashboard
	fleet        *leaderboard.Page // the public pages; nil if there is no dashboard
	challenges   *challenges

	hosting  atomic.Bool // whether host has been set
	draining atomic.Bool
	listener net.Listener
	server   *http.Server
	domain   *autotls.Server // nil without a domain

	closers closers
}

// New opens the data directory and builds all components. No requests are served until Run is
// called.
func New(ctx context.Context, cfg Config) (o *Orchestrator, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	err = retryStart(ctx, cfg.Logger, func(ctx context.Context) (err error) {
		o, err = build(ctx, cfg)
		return err
	})
	return o, err
}

// build is one attempt of New. If it fails, it closes everything that it has opened.
func build(ctx context.Context, cfg Config) (o *Orchestrator, err error) {
	o = &Orchestrator{cfg: cfg, started: time.Now()}
	o.storage = stores{cfg: &o.cfg, closers: &o.closers}
	o.views = views{cfg: &o.cfg, closers: &o.closers, storage: &o.storage}
	o.reloader = reloader{cfg: &o.cfg}
	o.ledger = sharedLedger{cfg: &o.cfg, closers: &o.closers, storage: &o.storage, views: &o.views}
	defer func() {
		if err != nil {
			err = errors.Join(err, o.closers.closeAll())
			o = nil
		}
	}()
	steps := []func(context.Context) error{
		o.openStores, o.openGate, o.storage.readRestore, o.openBackups, o.openHorizon, o.ledger.open, o.buildProjections, o.buildHost,
		o.buildPools, o.buildGateway, o.buildAPI, o.buildDashboard, o.watchFiles, o.listenOnDomain, o.listen,
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return o, err
		}
	}
	return o, nil
}

func (o *Orchestrator) openStores(ctx context.Context) (err error) {
	if err := o.storage.open(ctx, bucketReaders{o}); err != nil {
		return err
	}
	if o.cfg.Cluster != nil {
		if err := o.openCluster(ctx); err != nil {
			return err
		}
	}
	if err := o.storage.bind(ctx); err != nil {
		return err
	}
	if err := o.storage.blobs.CheckPacks(ctx); err != nil {
		o.cfg.Logger.Warn("the blob store has failed the test of conditional writes, which packs need", "error", err)
	}
	if o.cfg.LogURL != "" && o.cfg.Cluster == nil {
		o.member = membership.New(membership.Config{Log: o.storage.log, Node: o.cfg.Node, Logger: o.cfg.Logger})
		if err := o.member.Join(ctx); err != nil {
			return err
		}
		o.closers.add(o.member.Close)
	}
	if err := o.storage.followMove(ctx); err != nil {
		return err
	}
	if o.cfg.LogListen != "" {
		o.cfg.LogServer.Disk = o.storage.disk
		o.logServer, err = logserver.Start(ctx, o.storage.log, o.cfg.LogListen, o.cfg.LogServer)
		if err != nil {
			return err
		}
		o.closers.add(o.logServer.Close)
	}
	return nil
}

// admissionNice is the nice value of the sandbox that tries modules. It has a higher priority than the
// referee's, because on a busy machine clients would otherwise wait for minutes.
const admissionNice = 3

// sandbox creates a sandbox that lives as long as the orchestrator. Its memory limit for modules is
// the larger of the limits configured for sandboxes and the API. engine and nice
// apply unless the configuration sets them; a nice value of 0 selects the sandbox's default.
func (o *Orchestrator) sandbox(engine string, nice int, cache referee.CodeCache) (*sandbox.Sandbox, error) {
	cfg := o.cfg.Sandbox
	cfg.Engine = cmp.Or(cfg.Engine, engine)
	cfg.CPUTime = true
	cfg.Log = o.cfg.Logger
	cfg.CacheDir = cmp.Or(cfg.CacheDir, string(cache))
	if cfg.Nice == 0 || nice == idleNice {
		cfg.Nice = nice
	}
	cfg.MaxModuleMemory = max(cfg.MaxModuleMemory, o.cfg.API.MaxModuleMemory)
	cfg.MaxPayload = max(cfg.MaxPayload, cfg.MaxModuleMemory)
	box, err := sandbox.New(cfg)
	if err != nil {
		return nil, err
	}
	o.closers.add(box.Close)
	o.sandboxes = append(o.sandboxes, box)
	return box, nil
}

func (o *Orchestrator) buildHost(ctx context.Context) error {
	// Read the log's head before loading any state, so that the host's observers receive all later
	// events.
	begin, err := o.storage.log.Head(ctx)
	if err != nil {
		return err
	}
	if err := o.policy.read(ctx, o.storage.log); err != nil {
		return err
	}
	ringerKey, err := identity.Secret(o.cfg.DataDir, identity.RingerKey)
	if err != nil {
		return err
	}
	p := o.policy.Load()
	content := o.hostContent()
	ref, err := o.newReferee(content, ringerKey)
	if err != nil {
		return err
	}
	var fence events.Atomic
	if o.member != nil {
		fence, _ = o.storage.log.(events.Atomic)
	}
	cfg := host.Config{
		Log: o.storage.log, Rooms: rooms.Of, Courier: courier{o}, Blobs: content, Referee: ref, Fence: fence,
		Policy: o.policy.Load, RingerKey: ringerKey, Node: o.cfg.Node, Logger: o.cfg.Logger,
		ReconnectGrace: time.Duration(p.ReconnectGraceMs) * time.Millisecond,
		Restores:       o.storage.origins,
		Agreed:         o.views.agreedJobs,
		Caught:         o.views.caughtWorkers,
		FindVerdicts:   o.verdictFinder(),
		Distrusted:     o.views.global.Distrusted,
		Written:        o.views.runner.Written,
		Gate:           o.gate,
		AdmitChunks:    o.views.quotas.AdmitChunks,
		RefereeRuns:    ref.Concurrency(),
		Paid:           o.ledger.node != nil || o.cluster != nil, // in a cluster, another member may run the ledger node
	}
	if o.cluster != nil {
		cfg.Cluster = &host.Cluster{
			System:   o.cluster.transport.System(),
			Open:     o.views.openWorkAt,
			Door:     clusterGateway{o},
			Held:     clusterGateway{o}.held,
			From:     begin,
			Missed:   o.reviewStandings,
			Answer:   o.answer,
			Heard:    o.member.Hear,
			Broke:    o.member.Broke,
			Retire:   o.cluster.retire,
			IsMember: func(pool string, worker []byte) bool { return o.pools.Has(pool, worker) },

			PaidBeforeRestore:   o.ledger.paidBeforeRestore,
			WatchedVerdictsOnly: o.cfg.lean(),
		}
	}
	o.host, err = host.New(cfg)
	if err != nil {
		return err
	}
	o.closers.add(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		return o.host.Close(ctx)
	})
	if o.cluster != nil {
		o.cluster.host = o.host
	}
	o.buildDeleter()
	o.hosting.Store(true)
	ref.Attach(o.host)
	o.referee = ref
	o.ledger.referee.Store(ref)
	stopObserving := o.host.Observe(o.policy.observe)
	o.closers.add(func() error { stopObserving(); return nil })
	return nil
}

// clusterPing is the longest interval at which a cluster member pings its workers. It is short so
// that, if this process hangs, its workers soon notice the missing pings and move to another
// member.
const clusterPing = 1500 * time.Millisecond

func (o *Orchestrator) buildGateway(ctx context.Context) error {
	// Hides workers' IP addresses in facts, and the answers to challenges.
	groupKey, err := identity.Secret(o.cfg.DataDir, identity.GroupKey)
	if err != nil {
		return err
	}
	o.challenges = newChallenges(groupKey, blobStore{o.gate.Store()})
	o.release, err = o.cfg.openRelease()
	if err != nil {
		return err
	}
	cfg := o.cfg.Door
	if o.release != nil {
		cfg.OfferedRelease = o.release.Version()
	}
	cfg.Key = o.storage.key
	cfg.GroupKey = groupKey
	if r := o.storage.restored; r != nil {
		cfg.RestoredUs = r.At.UnixMicro()
	}
	cfg.Node = o.cfg.Node
	cfg.ReconnectGrace = time.Duration(o.policy.Load().ReconnectGraceMs) * time.Millisecond
	deps := gateway.Deps{
		Orchestrator: o.host, Blobs: newStreamingStore(o.gate.Store()), Challenges: o.challenges,
		Admission: func() *eventv1.AdmissionPolicy { return o.policy.Load().Admission }, Log: o.cfg.Logger,
		Paused: o.host.Paused, Attested: new(keyring).Verify, Pools: o.pools, RequireInvitation: o.policy.requiresInvitation,
		MinWorkerVersion: func() string { return o.policy.Load().GetMinWorkerVersion() },
		Events:           o.storage.history(),
	}
	if cfg.TempDir == "" && o.cfg.DataDir != "" {
		cfg.TempDir = o.cfg.DataDir
		deps.SpareDisk = o.storage.spareInDataDir
	}
	if o.needsPaidCheck() {
		if err := o.restoreLedgerMarker(ctx); err != nil {
			return err
		}
		deps.PaidBeforeRestore = newPaidCheck(o).find
	}
	if o.ledger.attestations != nil {
		deps.Attested = o.ledger.attestations.Verify
	}
	if o.cluster != nil {
		deps.Elsewhere = o.host.Elsewhere
		deps.Doors = o.cluster.peerGatewayURLs
		every := cmp.Or(cfg.PingInterval, 20*time.Second)
		cfg.PingInterval = min(every, clusterPing)
		cfg.Silence = cmp.Or(cfg.Silence, every*5/2)
	}
	o.gateway, err = gateway.New(cfg, deps)
	if err != nil {
		return err
	}
	o.closers.add(o.gateway.Close)
	o.host.Observe(o.enforcePolicy)
	return nil
}

func (o *Orchestrator) buildAPI(ctx context.Context) error {
	box, err := o.sandbox(sandbox.Wazero, admissionNice, "")
	if err != nil {
		return err
	}
	deps := operator.Deps{
		Orchestrator: o.host,
		Log:          o.storage.history(),
		Blobs:        o.gate.Store(),
		Deleter:      o.deleter,
		Catalogue:    catalogue{views: &o.views},
		Counts:       catalogue{views: &o.views},
		Trial:        trial{box: box, config: o.cfg.Sandbox},
		Public:       o.isPublicModule,
		Ticket:       o.gateway.Honours,
		MirrorTicket: o.gateway.HonoursMirror,
		Status:       o.status,
		Ready:        o.readyForClients,
		Address:      o.gateway.AddressOf,
		Expect:       o.gateway.Expect,
		Rules:        o.host.Rules,
		LargeStates:  o.allowsLargeStates,
		Tenants:      o.views.tenants,
		Quotas:       o.views.quotas,
		Pools:        o.pools,
		PublicModule: o.servesModule,
		Runtimes:     o.cfg.Runtimes,
		Caught:       o.views.caughtWorkers,
		Referees:     len(o.cfg.Door.Referees),
		TaskReports:  o.taskReports,
		Live: func(key []byte) (operator.Live, bool) {
			credits, held, ok := o.gateway.Live(key)
			return operator.Live{Credits: credits, InFlight: held}, ok
		},
	}
	deps.Backups = o.backupAPI
	if r := o.storage.restored; r != nil {
		deps.Restore = r.Origin
	}
	if o.cfg.lean() {
		deps.CountWatchers = o.host.CountWatchers
		deps.ContentUser = o.leanHoldings().User
	} else {
		deps.Prover = o.views.prover()
	}
	if o.ledger.node != nil {
		l, err := o.ledger.api()
		if err != nil {
			return err
		}
		deps.Ledger, deps.Mesh = l, meshAPI(o.ledger.node.Mesh())
		deps.ChainBackup = chainBackupAPI{o}
	}
	if o.ledger.settlement != nil {
		deps.Verdicts = o.ledger.settlement.Verdicts
	}
	if o.cluster != nil {
		deps.Cluster = clusterAPI{o}
		if log, ok := o.storage.log.(events.Atomic); ok {
			deps.SyncStaged = func(ctx context.Context) error { return events.SyncStaged(ctx, log) }
		}
	}
	o.api, err = operator.New(ctx, o.cfg.api(), deps)
	if err != nil {
		return err
	}
	o.closers.add(func() error { o.api.Close(); return nil })
	o.gateway.ExpectMemory(o.api.LargestModuleMemory())
	return nil
}

// isPublicModule reports whether any worker may fetch the module with the given hash, although it
// never went through module validation. This holds for the modules of benchmark challenges and for
// those that the referee generates.
func (o *Orchestrator) isPublicModule(sum [32]byte) bool {
	return o.challenges.isPublic(sum) || o.referee.IsPublic(sum) && !o.policy.requiresInvitation()
}

// listen binds the listen address, so that Addr is known before Run, and sets up the HTTP routes.
func (o *Orchestrator) listen(ctx context.Context) (err error) {
	o.listener, err = new(net.ListenConfig).Listen(ctx, "tcp", o.cfg.Listen)
	if err != nil {
		return err
	}
	routes, err := o.routes()
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	for pattern, handler := range routes {
		mux.Handle(pattern, handler)
	}
	if o.ledger.node != nil {
		o.ledger.announceEndpoint(o.listener.Addr().String())
	}
	o.server = newServer(mux)
	o.closers.add(o.server.Close)
	return nil
}

// Addr returns the address on which the orchestrator listens.
func (o *Orchestrator) Addr() string { return o.listener.Addr().String() }

// LogAddr returns the address on which the event log is served, or "" if it is not served.
func (o *Orchestrator) LogAddr() string {
	if o.logServer == nil {
		return ""
	}
	return o.logServer.Addr()
}

// logServerEnded returns a channel that delivers the reason why the log server stopped. It returns
// nil if there is no log server.
func (o *Orchestrator) logServerEnded() <-chan error {
	if o.logServer == nil {
		return nil
	}
	return o.logServer.Ended()
}

// membershipEnded returns a channel that is closed when this process can no longer be a member. It
// returns nil unless the log is remote.
func (o *Orchestrator) membershipEnded() <-chan struct{} {
	if o.member == nil {
		return nil
	}
	return o.member.Ended()
}

// Close releases the resources of an orchestrator on which Run was never called.
func (o *Orchestrator) Close() error { return o.closers.closeAll() }

// Run serves until ctx ends or a component such as the log fails. It drains workers if ctx ended,
// and then closes everything. Run must be called at most once.
func (o *Orchestrator) Run(ctx context.Context) error {
	work, stop := context.WithCancel(context.Background())
	defer stop()
	var working sync.WaitGroup
	working.Go(func() { collector.Pace(work, collector.OrchestratorFloor) })
	working.Go(func() { trimMemory(work) })
	working.Go(func() { o.expireBlocks(work) })
	working.Go(func() { o.views.quotas.Govern(work, o.host) })
	if o.ledger.node != nil {
		working.Go(func() { o.ledger.countCapacity(work, o.host) })
	}
	if o.cfg.lean() {
		working.Go(func() { o.followTenantChanges(work) })
	} else {
		stale := staleSessions{
			cfg: &o.cfg, started: o.started, policy: &o.policy, model: o.views.model,
			host: o.host, gateway: o.gateway, cluster: o.cluster,
		}
		working.Go(func() { stale.run(work) })
	}
	open := host.Open{}
	if o.cluster == nil {
		open = host.Open{
			Jobs:      o.views.open.OpenJobs(),
			Pipelines: o.views.open.PipelinesToReopen(),
			Corrected: o.views.open.CorrectedJobs(),
			Since:     o.views.open.Since(),
		}
	}
	o.storage.disk.Notify(o.pauseIfFull)
	o.host.Start(work, open)
	err := o.join(ctx)
	if err == nil {
		err = retryStart(ctx, o.cfg.Logger, o.gate.Join)
	}
	if err == nil {
		if err = applyPolicy(ctx, o.host, o.configuredPolicy(), o.policy.Load()); err != nil {
			err = fmt.Errorf("policy: %w", err)
		}
	}
	if err == nil {
		err = o.applyRequireInvitation(ctx)
	}
	if err != nil {
		stop()
		working.Wait()
		if ctx.Err() != nil && errors.Is(err, context.Canceled) {
			err = nil // being stopped during startup is not a failure
		}
		return errors.Join(err, o.closers.closeAll())
	}
	if o.cluster != nil {
		working.Go(func() { server.Steer(work, o.member, o.gateway, o.cfg.Logger) })
	}
	o.reloader.watcher.LoadAll() // The files may have changed during a long startup.
	working.Go(func() { o.reloader.watcher.Run(work, o.cfg.Reload) })
	working.Go(func() { o.reloader.record(work, o.host) })
	stopDeleting := o.startDeleter(work, &working)
	o.startHorizon(work, &working)
	if s := o.backups.schedule; s != nil {
		working.Go(func() { s.Run(work) })
	}
	served := make(chan error, 2)
	go func() { served <- o.serve() }()
	if o.domain != nil {
		working.Go(func() { served <- o.domain.Serve(work, newServer(o.server.Handler)) })
	}
	o.cfg.Logger.Info("serving", "address", o.Addr(), "log_address", o.LogAddr(), "node", o.cfg.Node,
		"data_dir", o.cfg.DataDir)

	for serving := true; serving; {
		select {
		case <-o.cluster.retired():
			stopDeleting()
			o.leaveCluster()
			continue
		case <-ctx.Done():
		case <-o.storage.logFailed():
			err = o.storage.logFailure()
		case err = <-served:
		case err = <-o.logServerEnded():
		case err = <-o.ledger.failed():
		case <-o.membershipEnded():
			err = o.member.Cause()
		case <-o.host.Fenced():
			err = membership.ErrLost
		}
		serving = false
	}
	stopDeleting()
	if err == nil {
		o.drain()
	}
	stop()
	working.Wait()
	return errors.Join(err, o.closers.closeAll())
}

func (o *Orchestrator) serve() error {
	var err error
	if o.cfg.TLSCert != "" {
		current := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return o.Certificate(), nil }
		o.server.TLSConfig = &tls.Config{GetCertificate: current, MinVersion: tls.VersionTLS12}
		err = o.server.ServeTLS(o.listener, "", "")
	} else {
		err = o.server.Serve(o.listener)
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve: %w", err)
}

// drain gives workers time to finish their tasks. Unfinished tasks are resumed after the next
// start.
func (o *Orchestrator) drain() {
	ctx, cancel := context.WithTimeout(context.Background(), o.cfg.DrainTimeout)
	defer cancel()
	o.draining.Store(true)
	o.cluster.handOver(ctx)
	o.api.Close()
	if o.dashboard != nil {
		if err := o.dashboard.Close(); err != nil {
			o.cfg.Logger.Warn("cannot close the dashboard", "error", err)
		}
	}
	o.drainGateway(ctx)
	if o.cluster != nil { // Finish the requests in flight; clients send their next ones to other members.
		if err := o.server.Shutdown(ctx); err != nil {
			o.cfg.Logger.Warn("API requests were interrupted by shutdown", "error", err)
		}
	}
}

func (o *Orchestrator) drainGateway(ctx context.Context) {
	if err := o.gateway.Drain(ctx); err != nil {
		o.cfg.Logger.Warn("workers still hold tasks; they may resume them after the next start", "error", err)
	}
}

// leaveCluster takes the process out of its cluster. It continues to serve API calls by way of the
// other members.
func (o *Orchestrator) leaveCluster() {
	ctx, cancel := context.WithTimeout(context.Background(), o.cfg.DrainTimeout)
	defer cancel()
	o.draining.Store(true)
	o.cluster.handOver(ctx)
	o.drainGateway(ctx)
	o.cfg.Logger.Info("left the cluster; restart this process to rejoin")
}
