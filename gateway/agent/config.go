package agent

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const mebibyte = 1 << 20

// ErrConfig is wrapped by the errors that New and Validate return for an invalid configuration.
var ErrConfig = errors.New("agent: bad configuration")

// Config configures an agent. Server, Runner and one of Key and KeyFile are required. For other
// fields, the zero value selects the documented default.
type Config struct {
	// Server is the orchestrator's http or https base URL. Sessions use the path /ws/worker, and
	// downloads use /blob/.
	Server string
	// Servers are the base URLs of other orchestrators of the same operator. They are tried in
	// order when an orchestrator does not answer or shuts down. Gateway addresses that the
	// orchestrators advertise are tried after them.
	Servers []string
	// OnlyNamed restricts the worker to Server and Servers. Advertised gateway addresses are
	// ignored.
	OnlyNamed bool
	// PrivateMirrors lets the orchestrator name mirrors and gateways on the worker's own network. By default a mirror
	// needs https and a public address, or else the IP address that Server states. An advertised gateway needs a public
	// address, unless the worker has reached Server or one of Servers at a private one.
	PrivateMirrors bool
	// PublicOnly is for a Server that the worker's owner has not chosen. Every connection then needs TLS and a
	// public address, also one to an advertised gateway or a mirror. It overrides PrivateMirrors, HTTP and Dial.
	PublicOnly bool
	// CheckServerKey, if set, can refuse the key that an orchestrator presents, before the worker signs its
	// challenge. Agents that share a Key MUST NOT accept the same server key: an operator could pass on
	// another's challenge, and use the answer to take over the worker's session there.
	CheckServerKey func(key ed25519.PublicKey) error
	// Key is the worker's identity. If it is nil, the key is read from KeyFile, which is created if
	// necessary (see [LoadKey]).
	Key     ed25519.PrivateKey
	KeyFile string
	// OwnerKey, if set, signs a proof that the worker belongs to the owner of this key.
	OwnerKey ed25519.PrivateKey
	// Invitation, if set, is an invitation to a pool. It is a secret. A worker that has joined stays
	// a member by its key, but without an invitation it would also compute for an orchestrator at
	// which it is none.
	Invitation string

	// Runner runs modules. The agent does not close it.
	Runner Runner
	// Card, if set, is a GPU that runs the kernels that suit it. It is used only after it has
	// produced the same outputs as Runner on sample kernels. The agent does not close it.
	Card GPU
	// Runners is the number of tasks that run concurrently. Default: GOMAXPROCS.
	Runners int
	// Prefetch is the number of tasks to request per runner, including the running one. By default
	// the number follows the measured run times, round trip and bandwidth.
	Prefetch int
	// Profile is the capacity that the worker declares. A missing Mflops is filled in by Measure,
	// and other missing values from this machine's properties. Its Gpu field describes Card, and is
	// omitted if the GPU fails its self-test.
	Profile *eventv1.Profile
	// Measure returns the runner's speed in MFLOPS. If it is nil, the worker declares 4,000.
	Measure func(ctx context.Context, r Runner) (mflops uint64, err error)
	// MaxAllocation is the largest module memory that the runner allows, in bytes. Default 512 MiB.
	MaxAllocation uint64
	// Version is the software version to report in the profile. Default "shardy".
	Version string

	// MaxPayload is the largest input that is accepted in one message, in bytes. Default 64 MiB.
	MaxPayload uint64
	// Blocks allows inputs and outputs up to MaxAllocation, of which the large ones are transferred in blocks. The Runner
	// MUST then be a SandboxPool, or pass each Task to one, whose sandboxes have a MaxPayload of at least that size.
	Blocks bool
	// MaxBlob is the largest module or part of shared data that is downloaded, in bytes. Default 64
	// MiB.
	MaxBlob uint64
	// CacheBytes limits the total size of the blobs cached in memory. Default 64 MiB.
	CacheBytes uint64
	// CacheDir, if set, is a directory in which modules and shared data are cached. Their hashes
	// are verified on every read.
	CacheDir string
	// DiskBytes limits the size of CacheDir. The least recently used files are deleted first.
	// Default 1 GiB.
	DiskBytes int64
	// SaveDir, if set, is a directory in which long tasks are saved, so that a later agent with the same key and
	// orchestrator can continue them. No other agent may use it meanwhile. It needs a Runner that is a *SandboxPool.
	SaveDir string
	// SaveBytes is the space for those saves. If they need more, they take it from DiskBytes.
	SaveBytes int64
	// SpareDisk, if set, returns the bytes that can be written to SaveDir without harm. Saves take at most half of them.
	SpareDisk func() int64
	// LeavesForGood, if set, is called when the agent stops. If it reports true, the agent hands its saved tasks back
	// and removes their saves.
	LeavesForGood func() bool

	// MinBackoff and MaxBackoff control the pause before reconnecting. It is random, up to a limit
	// that starts at MinBackoff and doubles with each failure until it reaches MaxBackoff. When an
	// established session breaks, the agent reconnects without a pause. Defaults 250 ms and 30 s.
	MinBackoff, MaxBackoff time.Duration
	// HandshakeTimeout limits the time to connect, and then the time until the Welcome message.
	// Default 15 s.
	HandshakeTimeout time.Duration
	// DrainTimeout limits how long Run waits for running tasks after its context has ended. Default
	// 60 s.
	DrainTimeout time.Duration

	// Unsigned omits the signature (attestation) from results. It is meant for benchmarks of an
	// orchestrator whose policy does not require one.
	Unsigned bool
	// Dishonesty, if set, may alter a result before it is signed. It makes the worker dishonest,
	// for demonstrations and tests of verification.
	Dishonesty func(t Task, r *Result)

	// Payment, if set, follows the operator's payments, and keeps the agent from working while it objects.
	// Each agent needs its own.
	Payment *pay.Watcher

	// FollowRecord makes the agent fetch its record from the operator now and then, so that Status has the numbers of
	// agreed and contradicted results.
	FollowRecord bool

	// OnReceipt, if set, is called with every receipt that the orchestrator signs. It runs on the
	// goroutine that reads the socket, so it MUST NOT wait for the agent. It MUST NOT modify its
	// argument.
	OnReceipt func(Receipt)
	// KeepVerdicts, if set, stores the verdicts with which the worker may prove that an orchestrator paid it too
	// little. files holds pages of verdicts and their list, by their hashes.
	KeepVerdicts func(orchestrator []byte, files map[[32]byte][]byte) error
	// OpenJournal, if set, opens for reading and writing the file in which the agent lists the results that still lack
	// an orchestrator's receipt, so that the worker's next process can request those. Unless create is set, it returns
	// fs.ErrNotExist for a missing file. It MUST NOT wait for the agent, which closes the file.
	OpenJournal func(orchestrator []byte, create bool) (*os.File, error)
	// OnSession, if set, is called each time the orchestrator admits the worker.
	OnSession func(tier uint32)
	// HTTP downloads blobs from orchestrators, but never from mirrors. The default client follows a
	// redirect to another host only if a mirror could have that address. With a Transport of its own, an advertised
	// address is checked before the request instead of at the connection, and Status counts only response bodies.
	HTTP *http.Client
	// Dial, if set, opens the network connection of a session. An advertised address is checked before the call.
	// Default: TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Log defaults to slog.Default.
	Log *slog.Logger
}

// Validate reports the first value that is out of range.
func (c Config) Validate() error {
	_, err := c.withDefaults()
	return err
}

func (c Config) withDefaults() (Config, error) {
	for i, server := range append([]string{c.Server}, c.Servers...) {
		u, err := url.Parse(server)
		// the URL may contain a password, so do not quote it
		if strings.Contains(server, "@") && (err != nil || u.Host == "" || u.User != nil) {
			return c, fmt.Errorf("%w: server %d: want an http or https URL without a user name or password", ErrConfig, i+1)
		}
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return c, fmt.Errorf("%w: server %q is not an http or https URL", ErrConfig, server)
		}
	}
	switch {
	case len(c.Servers) > maxGateways:
		return c, fmt.Errorf("%w: %d additional servers, at most %d are allowed", ErrConfig, len(c.Servers), maxGateways)
	case len(c.Key) == 0 && c.KeyFile == "":
		return c, fmt.Errorf("%w: either Key or KeyFile is required", ErrConfig)
	case len(c.Key) != 0 && len(c.Key) != ed25519.PrivateKeySize:
		return c, fmt.Errorf("%w: Key has %d bytes, want 64", ErrConfig, len(c.Key))
	case len(c.OwnerKey) != 0 && len(c.OwnerKey) != ed25519.PrivateKeySize:
		return c, fmt.Errorf("%w: OwnerKey has %d bytes, want 64", ErrConfig, len(c.OwnerKey))
	case c.Runner == nil:
		return c, fmt.Errorf("%w: Runner is required", ErrConfig)
	}
	if _, _, err := pool.ParseInvitation(c.Invitation); c.Invitation != "" && err != nil {
		return c, fmt.Errorf("%w: Invitation: %w", ErrConfig, err)
	}
	c.Server = strings.TrimSuffix(c.Server, "/")
	c.Servers = slices.Clone(c.Servers)
	for i := range c.Servers {
		c.Servers[i] = strings.TrimSuffix(c.Servers[i], "/")
	}
	setDefault(&c.Runners, runtime.GOMAXPROCS(0))
	setDefault(&c.MaxAllocation, 512*mebibyte)
	setDefault(&c.Version, "shardy")
	setDefault(&c.MaxPayload, 64*mebibyte)
	setDefault(&c.MaxBlob, 64*mebibyte)
	setDefault(&c.CacheBytes, 64*mebibyte)
	setDefault(&c.DiskBytes, 1024*mebibyte)
	setDefault(&c.MinBackoff, 250*time.Millisecond)
	setDefault(&c.MaxBackoff, max(30*time.Second, c.MinBackoff))
	setDefault(&c.HandshakeTimeout, 15*time.Second)
	setDefault(&c.DrainTimeout, time.Minute)
	if c.Log == nil {
		c.Log = slog.Default()
	}
	switch {
	case c.Runners < 0 || c.Runners > 4096 || c.Prefetch < 0 || c.Prefetch > 4096:
		return c, fmt.Errorf("%w: %d runners with prefetch %d: both must be between 1 and 4096",
			ErrConfig, c.Runners, c.Prefetch)
	case c.MinBackoff < 0 || c.MaxBackoff < c.MinBackoff:
		return c, fmt.Errorf("%w: backoff from %s to %s: the minimum must be positive and at most the maximum",
			ErrConfig, c.MinBackoff, c.MaxBackoff)
	case c.HandshakeTimeout < 0 || c.DrainTimeout < 0:
		return c, fmt.Errorf("%w: HandshakeTimeout and DrainTimeout must not be negative", ErrConfig)
	case c.SaveBytes < 0:
		return c, fmt.Errorf("%w: SaveBytes must not be negative", ErrConfig)
	case c.Blocks && c.MaxPayload < blocks.MaxWhole:
		return c, fmt.Errorf("%w: Blocks needs a MaxPayload of at least 64 MiB", ErrConfig)
	case c.MaxPayload > 1024*mebibyte || c.MaxBlob > 1024*mebibyte:
		return c, fmt.Errorf("%w: MaxPayload and MaxBlob must be at most 1 GiB", ErrConfig)
	}
	return c, nil
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
