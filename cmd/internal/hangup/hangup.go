// Package hangup tells the two meanings of SIGHUP apart for the commands that run until they are stopped.
// The signal asks for a reload, unless it comes with the closing of the process's terminal. It then
// stops the command, which would otherwise keep running unnoticed.
//
// Windows never sends the signal.
package hangup

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// hangups keeps a signal that arrives before Handle is called.
var hangups = make(chan os.Signal, 1)

// detached reports that the process began with SIGHUP ignored, as under nohup. Catching the signal hides that.
var detached = signal.Ignored(syscall.SIGHUP)

// Initialising the other packages and parsing the command line take long enough for a reload to arrive. This
// package imports little, so that it is initialised early.
func init() {
	if isServer(os.Args[1:]) {
		Subscribe()
	}
}

// Subscribe catches SIGHUP. Call it again whenever a library has cancelled the process's subscriptions.
func Subscribe() { signal.Notify(hangups, syscall.SIGHUP) }

func isServer(args []string) bool {
	return len(args) > 0 && (args[0] == "serve" || args[0] == "dev") ||
		len(args) > 1 && args[0] == "log" && args[1] == "serve"
}

// Handle catches SIGHUP for the rest of the process's life. It returns a context that ends when the
// terminal hangs up, and a channel for the requests to reload, which need not be read.
func Handle(ctx context.Context, hasTerminal func() bool) (context.Context, <-chan os.Signal) {
	Subscribe()
	ctx, stop := context.WithCancel(ctx)
	reloads := make(chan os.Signal, 1)
	go func() {
		defer stop()
		watch(ctx, hangups, reloads, !detached && hasTerminal(), hasTerminal)
	}()
	return ctx, reloads
}

const (
	// window is the longest time between the signal and the closing of the terminal, in either order.
	// A process that outlives its terminal by more was detached on purpose, as with disown.
	window       = 2 * time.Second
	terminalPoll = 500 * time.Millisecond
)

// watch passes signals on until the terminal hangs up or ctx ends.
func watch(
	ctx context.Context, signals <-chan os.Signal, reloads chan<- os.Signal, attached bool, hasTerminal func() bool,
) {
	var poll <-chan time.Time
	if attached {
		poll = time.Tick(terminalPoll)
	}
	var signalled time.Time
	seen := time.Now() // when the terminal was last open
	for {
		select {
		case <-ctx.Done():
			return
		case <-poll:
		case s := <-signals:
			signalled = time.Now()
			select {
			case reloads <- s:
			default: // A reload is already pending.
			}
		}
		switch {
		case poll == nil:
		case hasTerminal():
			seen = time.Now()
		case time.Since(seen) > window+terminalPoll:
			poll = nil
		case time.Since(signalled) <= window:
			return
		}
	}
}
