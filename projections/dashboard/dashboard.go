package dashboard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/shardy-network/orchestrator/projections/readmodel"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Deps holds the dependencies and configuration of a dashboard. Model, Runner and Log are required.
// A page whose optional dependency is missing either reports that or is left out of the navigation.
type Deps struct {
	// Model is the read model behind the pages. Its projection must run in Runner under the name
	// Model.Name().
	Model *readmodel.Model
	// Runner runs the projections. It is normally a *projections.Runner.
	Runner Runner
	// Log is the event log. It is normally an events.Log.
	Log Log
	// Blobs stores inputs and outputs. It is normally a *blobs.Store. If it is nil, inputs and
	// outputs are not shown.
	Blobs Blobs
	// Access authenticates tokens. If it is nil, every user is an admin and only requests addressed
	// to a loopback host are served.
	Access Access
	// WhileValid returns a context that ends when the token with the given Viewer.TokenID is no longer
	// valid, and has already ended if it is not valid now. If it is nil, sessions outlive their tokens.
	WhileValid func(ctx context.Context, tokenID string) (context.Context, context.CancelFunc)
	// Tokens manages the API's tokens. If it is nil, there is no page for them.
	Tokens Tokens
	// Actions executes operators' requests. If it is nil, the dashboard is read-only.
	Actions Actions
	// ModerateName hides a worker's display name from the public pages, or shows it again. It is optional.
	ModerateName func(ctx context.Context, by string, key []byte, hidden bool, reason string) error
	// PublicPage returns the handler of / for clients that are not logged in. If it is nil or returns nil, they are
	// redirected to the login.
	PublicPage func() http.Handler
	// Deletions lists deletions and, unless the dashboard is read-only, requests them. It is optional.
	Deletions Deletions
	// Figures returns in-memory statistics, such as the numbers of connected workers and waiting
	// slots. It is optional.
	Figures func(ctx context.Context) (Figures, error)
	// Live looks up a connected worker by its key. It is optional.
	Live func(key []byte) (LiveWorker, bool)
	// Explain returns the reasons why a job is waiting. It is normally (*host.Host).Explain and is
	// optional.
	Explain func(ctx context.Context, job string) ([]string, error)
	// FailedChunks lists the failed chunks of a pipeline. If it is nil, they are only counted.
	FailedChunks FailedChunks
	// DescribePipeline supplies the statement of a completed pipeline, and the progress of a running one. If it is nil,
	// later catches and bans are not shown, and neither is the progress within a segment.
	DescribePipeline DescribePipeline
	// TaskReports is like the API's GetTaskReports, for no particular caller. If it is nil, running tasks show no output.
	TaskReports func(context.Context, *operatorv1.GetTaskReportsRequest) (*operatorv1.GetTaskReportsResponse, error)
	// Table passes the table of a sweep to use, for no particular caller. If it is nil, no tables are shown.
	Table func(ctx context.Context, pipeline string, use func(tasktable.Snapshot) error) error
	// Pools reads and changes the pools. If it is nil, there are no pool pages.
	Pools Pools
	// Ledger is the ledger that this orchestrator shares with others. If it is nil, the ledger
	// pages are left out of the navigation.
	Ledger Ledger
	// Mesh reports this orchestrator's peers. It is nil if there is no mesh.
	Mesh Mesh
	// Cluster reports the processes that share the work with this one. If it is nil, the cluster
	// page is left out of the navigation.
	Cluster Cluster
	// Tenants has the settings and the usage of tenants. If it is nil, there are no pages for them.
	Tenants Tenants
	// Backups reports the recorded backups and restores. It is optional.
	Backups Backups
	// Join is the URL of the page that turns a browser into a worker, or empty if there is none.
	Join string
	// ModuleNames holds display names for known modules. The key is the SHA-256 of the module as it
	// was uploaded, before validation rewrote it. It is optional.
	ModuleNames map[[32]byte]string
	// TenantModules returns a predicate that reports whether the module with a given hash belongs
	// to one of the tenants. If it is nil, every viewer sees all admitted modules.
	TenantModules func(ctx context.Context, tenants []string) (func(name []byte) bool, error)
	// Diagnostics returns process state for the diagnostics page, such as shards, mailboxes,
	// counters and configuration. It must redact secrets. The dashboard adds build, memory and
	// goroutine information itself. It is optional.
	Diagnostics func(ctx context.Context) ([]Section, error)

	Version string // program version
	Node    string // name of this process
	// Secure indicates that a proxy terminates TLS in front of this handler. Cookies are then
	// marked Secure even though requests arrive without TLS.
	Secure bool
	// Address returns the client address by which login attempts are rate-limited. Set it behind a
	// proxy, where the connection does not identify the client. The default is the connection's
	// remote host.
	Address func(r *http.Request) string
	// LoginKey is a 32-byte key. A login is valid on every process that has the same key. If it is
	// nil, a login is valid only in this process.
	LoginKey []byte
	// Limits bounds the resources that clients can use. The zero value suits most deployments.
	Limits Limits
	// Logger receives failures. The default is slog.Default().
	Logger *slog.Logger
}

// Limits bounds the resources that the dashboard uses. A field that is not positive takes its
// default.
type Limits struct {
	Streams       int           // concurrent live streams; default 512
	StreamsViewer int           // concurrent live streams per viewer name; default 64
	Renders       int           // concurrent renderings of live pages; default 2
	Requests      int           // concurrent requests, excluding streams; default 128
	RenderEvery   time.Duration // minimum interval between renderings of a live page; default 500 ms
	WriteTimeout  time.Duration // per write to a live stream, after which the client is dropped; default 10 s
	KeepAlive     time.Duration // interval between keep-alive messages on a live stream; default 15 s
	PageTimeout   time.Duration // time to build a page; default 10 s
	Sessions      int           // concurrent sessions, beyond which the oldest is evicted; default 1,024
	SessionAge    time.Duration // lifetime of a session; default 12 h
	LoginsMinute  int           // login attempts per minute and address; default 10
	BodyBytes     int64         // size of a posted form; default 256 KiB
	UploadBytes   int64         // size of an uploaded input file; default 16 MiB
	Uploads       int           // concurrent forms with files; default 2
}

func orDefault[T int | int64 | time.Duration](v *T, def T) {
	if *v <= 0 {
		*v = def
	}
}

func (l Limits) withDefaults() Limits {
	orDefault(&l.Streams, 512)
	orDefault(&l.StreamsViewer, 64)
	orDefault(&l.Renders, 2)
	orDefault(&l.Requests, 128)
	orDefault(&l.RenderEvery, 500*time.Millisecond)
	orDefault(&l.WriteTimeout, 10*time.Second)
	orDefault(&l.KeepAlive, 15*time.Second)
	orDefault(&l.PageTimeout, 10*time.Second)
	orDefault(&l.Sessions, 1024)
	orDefault(&l.SessionAge, 12*time.Hour)
	orDefault(&l.LoginsMinute, 10)
	orDefault(&l.BodyBytes, 256<<10)
	orDefault(&l.UploadBytes, 16<<20)
	orDefault(&l.Uploads, 2)
	return l
}

// ErrDeps is wrapped by the errors that New returns for missing or invalid dependencies.
var ErrDeps = errors.New("dashboard")

// Dashboard is the HTTP handler of the dashboard. Call Close to end its live streams.
type Dashboard struct {
	handler http.Handler
	live    *liveHub
}

// New returns a dashboard. It fails only if a dependency is missing or invalid.
func New(deps Deps) (*Dashboard, error) {
	if deps.Model == nil || deps.Runner == nil || deps.Log == nil {
		return nil, fmt.Errorf("%w: Model, Runner and Log are required", ErrDeps)
	}
	if deps.Logger == nil {
		deps.Logger = slog.Default()
	}
	deps.Limits = deps.Limits.withDefaults()
	render, err := newRenderer(deps)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDeps, err)
	}
	auth, err := newAuthenticator(deps, render)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDeps, err)
	}
	rt := &router{
		limits: deps.Limits, auth: auth, render: render, live: newLiveHub(deps, render), publicPage: deps.PublicPage,
		requests: make(chan struct{}, deps.Limits.Requests), uploads: make(chan struct{}, deps.Limits.Uploads),
	}
	return &Dashboard{handler: rt.handler(pageGroups(deps, rt)), live: rt.live}, nil
}

// pageGroups builds every page group with the dependencies that it uses.
func pageGroups(deps Deps, rt *router) []pageGroup {
	var (
		model, actions = deps.Model, deps.Actions
		log            = logReader{deps.Log}
		content        = blobReader{deps.Blobs}
		ledger         = &ledgerReader{Ledger: deps.Ledger}
		modules        = &moduleCatalog{model: model, names: deps.ModuleNames, tenantModules: deps.TenantModules}
	)
	return []pageGroup{
		&overviewPages{model: model, runner: deps.Runner, log: deps.Log, ledger: deps.Ledger, figures: deps.Figures, actions: actions},
		&pipelinePages{
			model: model, modules: modules, content: content, tiles: newTileRenderer(model, content), actions: actions,
			log: log, listFailed: deps.FailedChunks, describe: deps.DescribePipeline, tenants: deps.Tenants, logger: deps.Logger,
			withTable: deps.Table, explainJob: deps.Explain, reports: deps.TaskReports,
		},
		&jobPages{
			model: model, log: log, modules: modules, content: content, ledger: ledger, explainJob: deps.Explain,
			reports: deps.TaskReports, actions: actions,
		},
		&deadLetterPages{model: model, log: log, modules: modules, content: content, actions: actions},
		&modulePages{modules: modules},
		&deletionPages{source: deps.Deletions, readOnly: actions == nil},
		&tenantPages{source: deps.Tenants},
		&searchPages{model: model, log: deps.Log, modules: modules, ledger: ledger},
		&submitPages{model: model, runner: deps.Runner, log: deps.Log, modules: modules, maxUpload: deps.Limits.UploadBytes, actions: actions},
		&workerPages{
			model: model, figures: deps.Figures, connected: deps.Live, hasLedger: deps.Ledger != nil, actions: actions,
			pools: deps.Pools, moderateName: deps.ModerateName,
		},
		&poolPages{pools: deps.Pools, join: deps.Join},
		&projectionPages{runner: deps.Runner, log: deps.Log, logger: deps.Logger},
		&tokenPages{tokens: deps.Tokens},
		&eventPages{model: model, log: log},
		&ledgerPages{model: model, ledger: ledger, modules: modules},
		&backupPages{source: deps.Backups},
		&meshPages{source: deps.Mesh},
		&clusterPages{source: deps.Cluster},
		&diagnosticsPages{version: deps.Version, node: deps.Node, started: time.Now(), extra: deps.Diagnostics, router: rt},
	}
}

// ServeHTTP serves pages, their live streams, form actions and static files.
func (d *Dashboard) ServeHTTP(w http.ResponseWriter, r *http.Request) { d.handler.ServeHTTP(w, r) }

// Close ends the live streams and waits for them to finish. It may be called more than once.
func (d *Dashboard) Close() error {
	d.live.close()
	return nil
}
