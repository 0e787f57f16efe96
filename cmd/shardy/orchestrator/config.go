package orchestrator

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/cmd/internal/server/autotls"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/logserver"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/projections/traces"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrConfig is wrapped by errors that report an invalid configuration.
var ErrConfig = errors.New("orchestrator configuration")

// Config configures an orchestrator. The zero value runs in memory on the default address.
type Config struct {
	// DataDir is the directory for the log, the blobs and the keys. If it is empty, everything is
	// kept in memory and is lost when the process exits.
	DataDir string
	// BlobURL is the URL of the bucket for large blobs. The default is the subdirectory blobs of
	// DataDir.
	BlobURL string
	// DiskReserve is the free space in bytes below which uploads and new work are refused. The default is 512 MiB or a
	// quarter of the disk, whichever is less. A negative value disables the reserve.
	DiskReserve int64
	// Listen is the address of the API and the worker gateway. The default is 127.0.0.1:7420. It
	// must be a loopback address if there are no Tokens.
	Listen string
	// TLSCert and TLSKey are the names of PEM files. Set both or neither.
	TLSCert, TLSKey string
	// Domain, if it has a name, serves the same routes over HTTPS, with a certificate from an ACME authority.
	Domain autotls.Config
	// SecureCookies marks the dashboard's cookies Secure. Set it behind a proxy that terminates
	// TLS.
	SecureCookies bool
	// Node identifies this process in the log. It consists of at most 32 letters, digits and
	// dashes. The default is "node".
	Node string
	// Policy, if set and different from the deployment's current policy, replaces it at startup.
	Policy *eventv1.Policy
	// PolicyFields lists the fields that Policy states, as ChangePolicyRequest.stated_fields does. The default is all.
	PolicyFields string
	// RequireInvitation sets the policy's require_invitation at startup. False leaves it as it is.
	RequireInvitation bool
	// Tokens are the bearer tokens that the API accepts.
	Tokens []operator.Token
	// TokenFile, if set, is the file from which Tokens were read. It is reloaded when it changes, as are
	// TLSCert, TLSKey and LogServerFiles.
	TokenFile string
	// Reload, if not nil, delivers requests to reload those files at once.
	Reload <-chan os.Signal
	// API holds the limits for API clients. The orchestrator sets its Listen and Tokens fields.
	API operator.Config
	// Door configures the worker gateway. The orchestrator sets its Key, GroupKey, RestoredUs and Node fields.
	Door gateway.Config
	// NoBrowsers disables the page that turns a browser tab into a worker.
	NoBrowsers bool
	// ReleaseDir, if it is not empty, is the directory of a release whose workers that page offers.
	ReleaseDir string
	// NoLeaderboard disables the public page with the fleet's totals.
	NoLeaderboard bool
	// Public shows the project's page at / to clients that are not logged in, unless workers need an invitation.
	Public bool
	// OperatorSite is the URL of the project's own site, to which the public pages link. It is optional.
	OperatorSite string
	// Sandbox configures the child processes that validate modules and run the referee.
	Sandbox sandbox.Config
	// Runtimes, if not nil, registers runtimes when a client first asks for them.
	Runtimes operator.RuntimeProvider
	// LogURL selects a remote event log. It is the connection string of EventStoreDB, KurrentDB or
	// another process's log server. DataDir is still required for the keys and the blobs. By
	// default the log is embedded in DataDir.
	LogURL string
	// LogListen is the address on which the log is served over the EventStoreDB protocol; if it is
	// empty, the log is not served. LogServer configures that server and its users.
	LogListen string
	LogServer esdbserver.Config
	// LogServerFiles are the files from which LogServer was read.
	LogServerFiles logserver.Files
	// Log configures the embedded log.
	Log pebblelog.Options
	// Mesh, if not nil, makes the orchestrator share a ledger with other orchestrators. It requires
	// a DataDir.
	Mesh *MeshConfig
	// Cluster, if not nil, makes the process share the log and the work with other processes of the
	// same operator.
	Cluster *ClusterConfig
	// Backup makes the process write backups. It requires a DataDir.
	Backup BackupConfig
	// History makes the process drop old events.
	History HistoryConfig
	// Traces configures trace export, which is enabled if an endpoint is set. The orchestrator sets
	// its Node, Version and Logger fields.
	Traces traces.Config
	// DrainTimeout limits how long shutdown waits for workers. The default is 5 seconds.
	DrainTimeout time.Duration
	// Challenges has no effect.
	//
	// Deprecated: Benchmark challenges are created on demand.
	Challenges int
	// Logger defaults to slog.Default.
	Logger *slog.Logger
	// Version is reported by the API and shown on the dashboard.
	Version string
	// Settings are shown on the dashboard.
	Settings []Setting
}

const (
	defaultNode = "node"
	memoryBlobs = "mem://"
)

var nodeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9-]{0,31}$`)

func (c Config) withDefaults() Config {
	if c.Listen == "" {
		c.Listen = "127.0.0.1:7420"
	}
	if c.Node == "" {
		c.Node = defaultNode
	}
	if c.DrainTimeout == 0 {
		c.DrainTimeout = 5 * time.Second
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.BlobURL == "" {
		c.BlobURL = memoryBlobs
		if c.DataDir != "" {
			c.BlobURL = storage.BlobDir(c.DataDir)
		}
	}
	return c
}

// Validate returns an error for the first invalid value. The components check their own
// configuration when they are built.
func (c Config) Validate() error {
	given := c
	c = c.withDefaults()
	switch {
	case !nodeName.MatchString(c.Node):
		return fmt.Errorf("%w: node %q: want at most 32 letters, digits and dashes", ErrConfig, c.Node)
	case (c.TLSCert == "") != (c.TLSKey == ""):
		return fmt.Errorf("%w: TLS needs both a certificate and a key", ErrConfig)
	case c.TokenFile != "" && len(c.Tokens) == 0:
		return fmt.Errorf("%w: TokenFile is set, but Tokens is empty", ErrConfig)
	case c.LogURL != "" && c.DataDir == "":
		return fmt.Errorf("%w: a remote log requires a data directory for the keys and the blobs (--data-dir)", ErrConfig)
	case c.Mesh != nil && c.Mesh.Endpoint == listenEndpoint && !namesHost(c.Listen):
		return fmt.Errorf("%w: --mesh-endpoint listen: %s names no host; give the URL for workers", ErrConfig, c.Listen)
	case c.Mesh != nil && c.DataDir == "":
		return fmt.Errorf("%w: the mesh requires a data directory, because a validator must remember its votes (--data-dir)", ErrConfig)
	case c.RequireInvitation && c.Policy != nil && c.Policy.RequireInvitation != nil && !*c.Policy.RequireInvitation:
		return fmt.Errorf("%w: invitations are required, but the policy sets require_invitation to false", ErrConfig)
	case c.DrainTimeout < 0:
		return fmt.Errorf("%w: negative drain timeout", ErrConfig)
	}
	if err := c.validateDomain(); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if c.Cluster != nil {
		if err := c.Cluster.validate(given); err != nil {
			return err
		}
	}
	if err := safetext.CheckSite(c.OperatorSite); err != nil {
		return fmt.Errorf("%w: --operator-site %w", ErrConfig, err)
	}
	if err := c.Backup.validate(c.DataDir); err != nil {
		return err
	}
	if err := c.History.validate(&c); err != nil {
		return err
	}
	if c.LogListen != "" {
		if err := c.LogServer.Validate(); err != nil {
			return err
		}
	}
	if c.Traces.Endpoint != "" {
		if err := c.Traces.Validate(); err != nil {
			return err
		}
	}
	if c.Policy != nil {
		if err := policy.Validate(c.Policy); err != nil {
			return err
		}
	}
	return c.api().Validate()
}

// api returns the complete configuration of the API.
func (c Config) api() operator.Config {
	c.API.Listen = c.Listen
	c.API.Tokens = c.Tokens
	return c.API
}

// LogDir returns the directory of the event log within a data directory.
func LogDir(dataDir string) string { return storage.LogDir(dataDir) }

// lean reports whether this process keeps no read model or Merkle tree, and so relies on other
// members for lists, the dashboard and proofs.
func (c Config) lean() bool { return c.Cluster != nil && c.Cluster.Lean }

// inDataDir returns the path of a file in the data directory, or "" if everything is in memory.
func (c Config) inDataDir(name string) string {
	if c.DataDir == "" {
		return ""
	}
	return filepath.Join(c.DataDir, name)
}
