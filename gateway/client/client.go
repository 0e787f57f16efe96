// Package client is a Go client for the API of a Shardy orchestrator. [Client.Admit] and [Client.Run]
// take a WebAssembly program and its inputs to verified outputs. A [Client] also has a method for
// each call of the API, which docs/reference/api.md describes.
//
// The package guarantees that:
//
//   - A call moves on to the next address if an orchestrator is unavailable. A call that is not safe
//     to repeat moves on only if it was certainly not delivered.
//   - While an orchestrator reports that its event log is unavailable, as during an election, a call is
//     retried for up to 30 seconds. A call that is not safe to repeat is retried only if it had no effect.
//   - A call that exceeds a rate limit waits and is repeated, for up to ten minutes.
//   - A submission takes effect at most once. If it has no request ID, the client gives it a random one.
//     If it fails but may have been accepted, the error is an [*UnknownOutcomeError] with that ID.
//   - A submission that names a pool fails at an orchestrator without pools, and is never run unrestricted.
//   - The code DeadlineExceeded always means that the caller's own deadline has passed.
//   - Once an orchestrator has served the client, uploads and streams survive an outage of up to ten
//     minutes. A download continues where it stopped, and writes every byte once and in order.
//   - An input of any length is read once, and at most about 32 MiB of it are in memory. Chunks that
//     the orchestrator reports as stored are not sent again.
//   - A chunk above 16 MiB is sent in blocks, and a broken connection repeats only a few of them. If it has a
//     [Chunk.Source], it is read twice and is never in memory.
//   - An upload, a submission or a stream fails with the reason RESTORED if the deployment is restored from a
//     backup while it lasts. So does a later wait for a pipeline whose input the client has sent in parts, until
//     that is submitted again.
//   - An error from the orchestrator has a Connect code (connect.CodeOf) and a [Reason].
//
// It has these limits:
//
//   - If no orchestrator can be reached, other calls try each address once and do not wait.
//   - The client trusts the orchestrator's verdicts. It does not check their evidence.
//   - JobStreamService is not included, because its calls cannot fail over.
//   - Orchestrators of earlier releases have no program settings, default fuel, [Client.Results] or
//     [Client.FailedChunks], and start computing only when they have the whole input.
//
// This is one of the four packages that other programs should use: gateway/client calls the API, gateway/agent embeds
// a worker, and events and events/kurrent read the log. Their messages are below proto.
package client

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"connectrpc.com/connect"

	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// Config configures a [Client]. Only Addresses is required.
type Config struct {
	// Addresses are the URLs of an orchestrator, or of the members of one cluster. The client uses one
	// until it fails, and then moves on to the next.
	Addresses []string
	// Token is the bearer token. An orchestrator without tokens needs none.
	Token string
	// Transport sends the requests. The default is a copy of http.DefaultTransport.
	Transport http.RoundTripper
	// Interceptors wrap each call, including its failover.
	Interceptors []connect.Interceptor
	// Notify receives a message for the user when a call is retried because the event log is unavailable,
	// when a connection has been down for two seconds, when either outage has ended, after a restore, and
	// when the client first meets a rate limit. It may be called from any goroutine.
	// The message may contain text from the server.
	Notify func(message string)
	// StopAtRestore makes every call fail with the reason RESTORED once the deployment has been restored from a
	// backup. It suits a client whose calls all belong to one task. By default, new operations succeed.
	StopAtRestore bool
}

// Validate returns an error if the configuration has no address or an invalid one.
func (c Config) Validate() error {
	if len(c.Addresses) == 0 {
		return errors.New("the client has no address: set Config.Addresses")
	}
	for i, address := range c.Addresses {
		// The error omits the address, which may contain a password.
		if u, err := url.Parse(address); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return fmt.Errorf("address %d of %d is invalid: want http://host:port or https://host:port", i+1, len(c.Addresses))
		}
	}
	return nil
}

// A Client calls the API of an orchestrator or a cluster. It is safe for concurrent use.
type Client struct {
	op.JobServiceClient
	op.PipelineServiceClient
	op.PipelineInputServiceClient
	op.PipelineOutcomeServiceClient
	op.ModuleServiceClient
	op.ContentServiceClient
	op.BlobJoinServiceClient
	op.BlockServiceClient
	op.TenantServiceClient
	op.WorkerServiceClient
	op.PoolServiceClient
	op.DeadLetterServiceClient
	op.DeletionServiceClient
	op.EventServiceClient
	op.AuditServiceClient
	op.BackupServiceClient
	op.ChainBackupServiceClient
	op.SystemServiceClient
	op.LedgerServiceClient
	op.VerdictServiceClient
	op.MeshServiceClient
	op.ClusterServiceClient
	op.TokenServiceClient
	op.RuntimeServiceClient
	op.RuntimeChoiceServiceClient
	op.ModerationServiceClient
	op.PipelineRunServiceClient
	op.TaskReportServiceClient

	addresses addressList
	histories *histories
	notify    func(message string)
	answered  atomic.Bool  // an orchestrator has responded to this client
	served    atomic.Bool  // it has done more than to confirm that a stream is open
	submitted atomic.Bool  // an orchestrator has accepted work from this client
	throttled atomic.Bool  // the user has been told of a limit on requests
	outages   atomic.Int32 // the number of reported outages that have not ended
}

// New returns a client. It connects on its first call, and need not be closed.
func New(cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	c := &Client{notify: cfg.Notify}
	if c.notify == nil {
		c.notify = func(string) {}
	}
	for _, address := range cfg.Addresses {
		c.addresses.all = append(c.addresses.all, strings.TrimSuffix(address, "/"))
	}
	transport := bearerTransport{token: cfg.Token, next: cfg.Transport}
	if cfg.Transport == nil {
		transport.next = defaultTransport
	}
	c.histories = newHistories(cfg.StopAtRestore, c.notify)
	calls := &http.Client{Transport: historyTransport{histories: c.histories, next: transport}}
	h := routingClient{Client: calls, addresses: &c.addresses}
	at := c.addresses.all[0]
	var opts connect.ClientOption = connect.WithInterceptors(append(slices.Clip(cfg.Interceptors),
		connect.UnaryInterceptorFunc(failover{Client: c, transport: transport}.intercept))...)
	if !slices.ContainsFunc(c.addresses.all, isRemote) { // Compressing a download would cost far more than copying it.
		opts = connect.WithClientOptions(opts, connect.WithAcceptCompression("gzip", nil, nil))
	}
	c.PoolServiceClient = op.NewPoolServiceClient(h, at, connect.WithInterceptors(explainNoPools), opts)
	c.JobServiceClient = restrictingJobClient{
		JobServiceClient: op.NewJobServiceClient(h, at, opts),
		pools:            c.PoolServiceClient,
	}
	c.PipelineServiceClient = restrictingPipelineClient{
		PipelineServiceClient: op.NewPipelineServiceClient(h, at, opts),
		pools:                 c.PoolServiceClient,
	}
	c.PipelineInputServiceClient = op.NewPipelineInputServiceClient(h, at, opts)
	c.PipelineOutcomeServiceClient = op.NewPipelineOutcomeServiceClient(h, at, opts)
	c.PipelineRunServiceClient = op.NewPipelineRunServiceClient(h, at, opts)
	c.TaskReportServiceClient = op.NewTaskReportServiceClient(h, at, opts)
	c.ModuleServiceClient = op.NewModuleServiceClient(h, at, opts)
	c.ContentServiceClient = op.NewContentServiceClient(h, at, opts)
	c.BlobJoinServiceClient = op.NewBlobJoinServiceClient(h, at, opts)
	c.BlockServiceClient = op.NewBlockServiceClient(h, at, opts)
	c.TenantServiceClient = op.NewTenantServiceClient(h, at, opts)
	c.WorkerServiceClient = op.NewWorkerServiceClient(h, at, opts)
	c.DeletionServiceClient = op.NewDeletionServiceClient(h, at, opts)
	c.DeadLetterServiceClient = op.NewDeadLetterServiceClient(h, at, opts)
	c.EventServiceClient = op.NewEventServiceClient(h, at, opts)
	c.AuditServiceClient = op.NewAuditServiceClient(h, at, opts)
	c.BackupServiceClient = op.NewBackupServiceClient(h, at, opts)
	c.ChainBackupServiceClient = op.NewChainBackupServiceClient(h, at, opts)
	c.SystemServiceClient = op.NewSystemServiceClient(h, at, opts)
	c.LedgerServiceClient = op.NewLedgerServiceClient(h, at, opts)
	c.VerdictServiceClient = op.NewVerdictServiceClient(h, at, opts)
	c.MeshServiceClient = op.NewMeshServiceClient(h, at, opts)
	c.ClusterServiceClient = op.NewClusterServiceClient(h, at, opts)
	c.TokenServiceClient = op.NewTokenServiceClient(h, at, opts)
	c.ModerationServiceClient = op.NewModerationServiceClient(h, at, opts)
	c.RuntimeServiceClient = op.NewRuntimeServiceClient(h, at, opts)
	c.RuntimeChoiceServiceClient = op.NewRuntimeChoiceServiceClient(h, at, opts)
	return c, nil
}

// isRemote reports whether an address may be that of another machine.
func isRemote(address string) bool {
	u, err := url.Parse(address)
	return err != nil || u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback()
}

// Address returns the address that the next call tries first.
func (c *Client) Address() string { return c.addresses.all[c.addresses.current()] }

// defaultTransport keeps enough idle connections for all concurrent uploads and lookups to reuse theirs.
var defaultTransport = func() http.RoundTripper {
	t, ok := http.DefaultTransport.(*http.Transport)
	if !ok {
		return http.DefaultTransport
	}
	t = t.Clone()
	t.MaxIdleConnsPerHost = 2 * parallelUploads
	return t
}()

// bearerTransport adds the token, if there is one, to every request.
type bearerTransport struct {
	token string
	next  http.RoundTripper
}

func (b bearerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(r)
}
