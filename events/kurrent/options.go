package kurrent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"
)

// ErrOptions is returned for Options that are out of range.
var ErrOptions = errors.New("invalid options for the remote log")

// Options configures a Log. The zero value selects the defaults.
type Options struct {
	// Logger receives one message at the start of each outage and one at its end. By default
	// nothing is logged.
	Logger *slog.Logger
	// CallTimeout limits a call whose context has a later deadline or none. A tail also ends if the
	// server is unavailable for this long. The setting defaultDeadline in the connection string
	// takes precedence. Default: 10 s; range: 100 ms to 10 min.
	CallTimeout time.Duration
	// Patience is the connection timeout: how long a call waits for a connection, or for a cluster
	// to elect a leader. Default: 2 s; range: 10 ms to CallTimeout.
	Patience time.Duration
	// Reads is the number of pages that may be read concurrently. A server allows 100 streams per
	// connection. Default: 32; range: 1 to 64.
	Reads int
	// Window is the number of recent events that are kept for tails, within a limit of 32 MiB.
	// Default: 8192; range: 16 to 1,048,576.
	Window int
	// Watch is how often the subscription's position is compared with the head of the log. Default:
	// 5 s; range: 10 ms to 10 min.
	Watch time.Duration
	// Plain restricts the client to EventStoreDB's protocol, even if the server offers the log
	// link.
	Plain bool
	// Selective makes the server send only the event types that the tails ask for, instead of the
	// whole log. That pays if every tail names types, and they leave out much of the log. A tail
	// then learns late of the positions of other events: it reaches at once only those up to a
	// position that Head has returned, and the others within Watch.
	Selective bool
	// Guard rejects a server that restarts with a different log. By default any log is accepted.
	Guard *Guard
	// Network opens the connections. By default the Log resolves a node's host and uses TCP.
	Network Network
}

// A Network opens a connection to a node's host:port.
type Network interface {
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Validate returns an ErrOptions if an option is out of range.
func (o Options) Validate() error {
	o = o.withDefaults()
	switch {
	case o.CallTimeout < 100*time.Millisecond || o.CallTimeout > 10*time.Minute:
		return fmt.Errorf("%w: CallTimeout is %v, want 100ms to 10m", ErrOptions, o.CallTimeout)
	case o.Patience < 10*time.Millisecond || o.Patience > o.CallTimeout:
		return fmt.Errorf("%w: Patience is %v, want 10ms to CallTimeout", ErrOptions, o.Patience)
	case o.Reads < 1 || o.Reads > 64:
		return fmt.Errorf("%w: Reads is %d, want 1 to 64", ErrOptions, o.Reads)
	case o.Window < 16 || o.Window > 1<<20:
		return fmt.Errorf("%w: Window is %d, want 16 to 1048576", ErrOptions, o.Window)
	case o.Watch < 10*time.Millisecond || o.Watch > 10*time.Minute:
		return fmt.Errorf("%w: Watch is %v, want 10ms to 10m", ErrOptions, o.Watch)
	}
	return nil
}

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.CallTimeout == 0 {
		o.CallTimeout = 10 * time.Second
	}
	if o.Patience == 0 {
		o.Patience = min(2*time.Second, o.CallTimeout)
	}
	if o.Reads == 0 {
		o.Reads = 32
	}
	if o.Window == 0 {
		o.Window = 8192
	}
	if o.Watch == 0 {
		o.Watch = 5 * time.Second
	}
	return o
}

// retryPause is the delay between attempts to reach an unavailable server.
const retryPause = 100 * time.Millisecond
