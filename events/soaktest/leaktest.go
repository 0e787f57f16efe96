package soaktest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// This file checks that the tests of a package leak no goroutines.

// exitTimeout is how long goroutines may take to exit. It is generous because the machine may be
// busy.
const exitTimeout = time.Minute

// permanent lists the goroutines that libraries keep for the life of the process.
var permanent = []goleak.Option{
	goleak.IgnoreAnyFunction("github.com/libp2p/go-flow-metrics.(*sweeper).run"),
	goleak.IgnoreAnyFunction("github.com/libp2p/go-flow-metrics.(*sweeper).start"),
	goleak.IgnoreAnyFunction("github.com/asynkron/protoactor-go/actor.(*ActorSystem).start"),
}

// MainWithLeakCheck runs the tests and then checks for leaked goroutines. Call it from TestMain.
func MainWithLeakCheck(m *testing.M) {
	code := m.Run()
	if code == 0 {
		if err := FindLeaks(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// FindLeaks waits for all other goroutines to exit, and returns an error that lists those that do not.
func FindLeaks() error {
	for begin := time.Now(); ; {
		// goleak.Find itself retries for half a second.
		if err := goleak.Find(permanent...); err == nil || time.Since(begin) > exitTimeout {
			return err
		}
	}
}
