package gateway

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/mirror"
)

const mebibyte = 1 << 20

// ErrConfig is wrapped by the errors that New and Validate return.
var ErrConfig = errors.New("gateway: bad configuration")

// Config configures a Gateway. A zero field selects the documented default. Key and GroupKey are
// required.
type Config struct {
	// Node is the name of this process in WorkerConnected events.
	Node string
	// Key signs receipts. Workers receive its public half as server_key. Required.
	Key ed25519.PrivateKey
	// RestoredUs is the time of the log's last restore from a backup in Unix microseconds, or 0.
	// Receipts state it.
	RestoredUs int64
	// GroupKey is the HMAC key for the hashes that replace addresses and owners in events. It must
	// have at least 16 bytes, be the same on all members, and be kept for as long as the log.
	// Required.
	GroupKey []byte
	// TrustedProxies lists the proxies whose X-Forwarded-For header is used. By default the header
	// is ignored.
	TrustedProxies []netip.Prefix
	// Origins lists the web origins ("https://host"), besides the gateway's own, whose pages may
	// connect as workers.
	Origins []string
	// Mirrors lists up to 4 base URLs, without a final slash, from which workers download the modules
	// and shared data of work outside pools.
	Mirrors []string
	// OperatorName and OperatorDescription tell contributors for whom they compute. Each is optional, and one line of
	// at most 80 and 400 characters.
	OperatorName, OperatorDescription string
	// OfferedRelease is the version of the worker that the operator offers for download, such as v1.2.3, if any.
	OfferedRelease string

	// Referees lists the public keys of workers that receive the referee's checks and no other
	// tasks.
	Referees [][]byte

	// MaxFrame is the payload limit in bytes for tiers below 3. Default 16 MiB.
	MaxFrame uint64
	// MaxFrameTier3 is the payload limit in bytes for tier 3. Default 64 MiB.
	MaxFrameTier3 uint64
	// MaxConnections limits the number of open connections. Default 20,000.
	MaxConnections int
	// MaxConnectionsPerIP limits the connections per address prefix (/32 for IPv4, /64 for IPv6).
	// Loopback addresses are exempt, and so are members of pools after their handshake. Default 64.
	MaxConnectionsPerIP int
	// HandshakesPerSecond and HandshakeBurst limit the total rate of handshakes. The default rate
	// is 2,000, and the default burst equals the rate.
	HandshakesPerSecond, HandshakeBurst int
	// HandshakesPerIPPerSecond and HandshakeBurstPerIP limit the rate of handshakes per address
	// prefix. Loopback addresses are exempt. The default rate is 10, and the default burst is four
	// times the rate.
	HandshakesPerIPPerSecond, HandshakeBurstPerIP int
	// HandshakeTimeout limits the time from the upgrade until the worker has sent its profile.
	// Default 10 s.
	HandshakeTimeout time.Duration
	// CommandTimeout limits the time for one command to a worker's entity. Default 10 s.
	CommandTimeout time.Duration
	// PingInterval is the time between pings to each worker. A worker disconnects from an
	// orchestrator that is silent for 2.5 intervals. Default 20 s.
	PingInterval time.Duration
	// Silence is how long a worker may send nothing, not even a pong, before its session is closed.
	// The default is 2.5 times PingInterval.
	Silence time.Duration
	// PayloadTimeout limits how far the payload of a result may fall behind a rate of 16 KiB/s.
	// Default 30 s.
	PayloadTimeout time.Duration
	// WriteTimeout limits how long a worker may read none of the data that is queued for it.
	// Default 30 s.
	WriteTimeout time.Duration
	// MaxQueue limits the bytes queued for one worker, besides the largest message. Inputs wait
	// for space. A session whose other messages exceed it is closed with SLOW_READER. Default 32 MiB.
	MaxQueue int
	// MaxBytesInFlight limits the memory, over all sessions, of the inputs that are being sent and of the results that
	// are arriving or being stored. The default is 256 MiB, or SessionBytesInFlight if that is more.
	MaxBytesInFlight uint64
	// SessionBytesInFlight limits the size of one session's results that are being checked and stored. Default 64 MiB.
	SessionBytesInFlight uint64
	// TempDir is the directory for the arriving results that do not fit into memory. The default is that of the system.
	TempDir string
	// MaxTempBytes limits the total size of those results. Beyond it, the slowest uploads must be repeated. Default 16 GiB.
	MaxTempBytes uint64
	// MaxCredits limits a worker's credits, the number of tasks that it may hold at once. Default
	// 2,048.
	MaxCredits uint32
	// MessagesPerSecond limits the messages, including payloads, that one worker may send in each
	// second. They may all arrive in one burst. Results of the worker's tasks do not count. Default 20,000.
	MessagesPerSecond int
	// MaxOutput is the output limit in bytes for jobs that specify none. Default MaxFrame.
	MaxOutput uint64
	// ReconnectGrace is how long a task that was delivered before a restart waits for its worker to
	// reconnect. Default 15 s.
	ReconnectGrace time.Duration
	// DropGrace is how long a worker keeps its tasks after its connection breaks unexpectedly. If
	// it reconnects in time and still holds them, it continues with them. Their deadlines keep
	// running. The maximum is 1 min, and a negative value disables the grace period. Default 1 s.
	DropGrace time.Duration
	// CloseLinger limits the time for delivering the final messages of a closing connection.
	// Default 1 s.
	CloseLinger time.Duration
	// InputCache is the size in bytes of the cache that keeps inputs for a job's further replicas.
	// Default 64 MiB.
	InputCache uint64
	// SettleTimeout limits how long recording a result is retried while the store is busy or
	// unavailable. Default 30 s.
	SettleTimeout time.Duration
	// ReceiptInterval is how long recorded results are collected before one receipt is signed for
	// all of them. A full receipt is signed at once. Default 5 s.
	ReceiptInterval time.Duration

	Benchmark BenchmarkConfig
}

// BenchmarkConfig configures the timing and retries of worker benchmarks. The challenges themselves
// are chosen by admission.Plan.
type BenchmarkConfig struct {
	// PrepareTimeout limits the time for a worker to fetch and compile a challenge's module.
	// Default 30 s.
	PrepareTimeout time.Duration
	// MaxRTT limits the round-trip time that is deducted from a measurement. The deduction is also
	// limited to three quarters of the measurement, because a worker could delay its pongs on
	// purpose. Default 400 ms.
	MaxRTT time.Duration
	// Parallel is the number of benchmarks beyond the first tier that may start at once. Further
	// ones start at a fixed rate. Default 16.
	Parallel int
	// Wait limits how long a worker waits for a challenge to be generated. Default 2 min.
	Wait time.Duration
	// Tests is the number of benchmarks that a worker may fail, possibly because it was busy,
	// before it loses its tier or is told to reconnect later. A worker without a tier is also
	// tested during pauses of more than 8 s. Default 8.
	Tests int
	// Pause is the delay before the first retry of a benchmark. It doubles up to MaxPause. The
	// defaults are 2 s and 1 min.
	Pause, MaxPause time.Duration
	// Look is the delay before an admitted worker that measured below its claims is benchmarked
	// again. It doubles with each repetition. Default 2 s.
	Look time.Duration
}

// retryDelay returns the delay after the given number of failed benchmarks.
func (b BenchmarkConfig) retryDelay(tests int) time.Duration {
	return ctxtime.Backoff(b.Pause, b.MaxPause, tests-1)
}

// maxAdmissionPause is the longest time for which a worker without a tier waits for its next test.
const maxAdmissionPause = 8 * time.Second

// admissionPauses returns the delays between the tests of a worker without a tier.
func (b BenchmarkConfig) admissionPauses() iter.Seq[time.Duration] {
	return func(yield func(time.Duration) bool) {
		for tests := 1; tests < b.Tests; tests++ {
			for left := b.retryDelay(tests); left > 0; left -= maxAdmissionPause {
				if !yield(min(left, maxAdmissionPause)) {
					return
				}
			}
		}
	}
}

// Validate returns an error for the first value that is out of range.
func (c Config) Validate() error {
	_, err := c.withDefaults()
	return err
}

func (c Config) withDefaults() (Config, error) {
	if len(c.Key) != ed25519.PrivateKeySize {
		return c, fmt.Errorf("%w: Key must be an Ed25519 private key, but has %d bytes", ErrConfig, len(c.Key))
	}
	if len(c.GroupKey) < 16 {
		return c, fmt.Errorf("%w: GroupKey has %d bytes, but needs at least 16", ErrConfig, len(c.GroupKey))
	}
	setDefault(&c.MaxFrame, 16*mebibyte)
	setDefault(&c.MaxFrameTier3, max(64*mebibyte, c.MaxFrame))
	setDefault(&c.MaxConnections, 20_000)
	setDefault(&c.MaxConnectionsPerIP, 64)
	setDefault(&c.HandshakesPerSecond, 2_000)
	setDefault(&c.HandshakeBurst, c.HandshakesPerSecond)
	setDefault(&c.HandshakesPerIPPerSecond, 10)
	setDefault(&c.HandshakeBurstPerIP, 4*c.HandshakesPerIPPerSecond)
	setDefault(&c.HandshakeTimeout, 10*time.Second)
	setDefault(&c.CommandTimeout, 10*time.Second)
	setDefault(&c.PingInterval, 20*time.Second)
	setDefault(&c.Silence, c.PingInterval*5/2)
	setDefault(&c.PayloadTimeout, 30*time.Second)
	setDefault(&c.WriteTimeout, 30*time.Second)
	setDefault(&c.MaxQueue, 32*mebibyte)
	setDefault(&c.SessionBytesInFlight, 64*mebibyte)
	setDefault(&c.MaxBytesInFlight, max(256*mebibyte, c.SessionBytesInFlight))
	setDefault(&c.MaxTempBytes, 16<<10*mebibyte)
	setDefault(&c.MaxCredits, 2048)
	setDefault(&c.MessagesPerSecond, 20_000)
	setDefault(&c.MaxOutput, c.MaxFrame)
	setDefault(&c.ReconnectGrace, 15*time.Second)
	setDefault(&c.DropGrace, time.Second)
	setDefault(&c.CloseLinger, time.Second)
	setDefault(&c.InputCache, 64*mebibyte)
	setDefault(&c.SettleTimeout, 30*time.Second)
	setDefault(&c.ReceiptInterval, 5*time.Second)
	var err error
	c.Benchmark, err = c.Benchmark.withDefaults()
	if err != nil {
		return c, err
	}
	return c, c.check()
}

func (c Config) check() error {
	if err := safetext.OperatorName.Check(c.OperatorName); err != nil {
		return fmt.Errorf("%w: the operator's name %w", ErrConfig, err)
	}
	if err := safetext.Description.Check(c.OperatorDescription); err != nil {
		return fmt.Errorf("%w: the operator's description %w", ErrConfig, err)
	}
	if err := mirror.Check(c.Mirrors); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	for _, v := range []struct {
		bad     bool
		message string
	}{
		{
			bad:     c.MaxFrame > 1024*mebibyte || c.MaxFrameTier3 > 1024*mebibyte,
			message: "MaxFrame and MaxFrameTier3 must not exceed 1 GiB",
		},
		{bad: c.MaxFrameTier3 < c.MaxFrame, message: "MaxFrameTier3 must not be less than MaxFrame"},
		{
			bad:     c.MaxConnections < 0 || c.MaxConnectionsPerIP < 0,
			message: "MaxConnections and MaxConnectionsPerIP must not be negative",
		},
		{
			bad:     c.HandshakesPerSecond < 0 || c.HandshakeBurst < 0,
			message: "HandshakesPerSecond and HandshakeBurst must not be negative",
		},
		{
			bad:     c.HandshakesPerIPPerSecond < 0 || c.HandshakeBurstPerIP < 0,
			message: "HandshakesPerIPPerSecond and HandshakeBurstPerIP must not be negative",
		},
		{
			bad:     c.HandshakeTimeout < 0 || c.CommandTimeout < 0 || c.PayloadTimeout < 0 || c.WriteTimeout < 0,
			message: "HandshakeTimeout, CommandTimeout, PayloadTimeout and WriteTimeout must not be negative",
		},
		{
			bad:     c.ReconnectGrace < 0 || c.CloseLinger < 0 || c.SettleTimeout < 0,
			message: "ReconnectGrace, CloseLinger and SettleTimeout must not be negative",
		},
		{bad: c.DropGrace > time.Minute, message: "DropGrace must not exceed 1 min"},
		{
			bad:     c.ReceiptInterval < 0 || c.ReceiptInterval > time.Minute,
			message: "ReceiptInterval must be between 0 and 1 min",
		},
		{
			bad:     c.PingInterval < 100*time.Millisecond || c.PingInterval > time.Hour,
			message: "PingInterval must be between 100 ms and 1 h",
		},
		{bad: c.Silence < c.PingInterval, message: "Silence must not be shorter than PingInterval"},
		{bad: c.MaxQueue < mebibyte, message: "MaxQueue must be at least 1 MiB"},
		{bad: c.SessionBytesInFlight < c.MaxFrameTier3, message: "SessionBytesInFlight must not be less than MaxFrameTier3"},
		{
			bad:     c.MaxBytesInFlight < c.SessionBytesInFlight,
			message: "MaxBytesInFlight must not be less than SessionBytesInFlight",
		},
		{bad: c.MaxCredits > 1<<16, message: "MaxCredits must not exceed 65,536"},
		{bad: c.MessagesPerSecond < 0, message: "MessagesPerSecond must not be negative"},
		{bad: c.MaxOutput > c.MaxFrameTier3, message: "MaxOutput must not exceed MaxFrameTier3"},
	} {
		if v.bad {
			return fmt.Errorf("%w: %s", ErrConfig, v.message)
		}
	}
	return nil
}

func (b BenchmarkConfig) withDefaults() (BenchmarkConfig, error) {
	setDefault(&b.PrepareTimeout, 30*time.Second)
	setDefault(&b.MaxRTT, 400*time.Millisecond)
	setDefault(&b.Parallel, 16)
	setDefault(&b.Wait, 2*time.Minute)
	setDefault(&b.Tests, 8)
	setDefault(&b.Pause, 2*time.Second)
	setDefault(&b.MaxPause, max(time.Minute, b.Pause))
	setDefault(&b.Look, 2*time.Second)
	switch {
	case b.PrepareTimeout < 0 || b.MaxRTT < 0 || b.Wait < 0:
		return b, fmt.Errorf("%w: Benchmark.PrepareTimeout, MaxRTT and Wait must not be negative", ErrConfig)
	case b.Pause < 0 || b.Pause > time.Hour || b.MaxPause < b.Pause || b.Look < 0 || b.Look > time.Hour:
		return b, fmt.Errorf("%w: Benchmark.Pause and Look must be between 0 and 1 h, and MaxPause must not be shorter than Pause", ErrConfig)
	case b.Parallel < 0 || b.Tests < 0:
		return b, fmt.Errorf("%w: Benchmark.Parallel and Tests must not be negative", ErrConfig)
	}
	return b, nil
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
