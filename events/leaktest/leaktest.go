// Package leaktest holds that the tests of a package leave no goroutine behind.
package leaktest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// patience is what goroutines have to end: a busy machine may take long.
const exitTimeout = time.Minute

// lasting are goroutines that libraries keep for the whole process.
var permanent = []goleak.Option{
	goleak.IgnoreAnyFunction("github.com/libp2p/go-flow-metrics.(*sweeper).run"),
	goleak.IgnoreAnyFunction("github.com/libp2p/go-flow-metrics.(*sweeper).start"),
	goleak.IgnoreAnyFunction("github.com/asynkron/protoactor-go/actor.(*ActorSystem).start"),
}

// Main is the TestMain of a package.
func Main(m *testing.M) {
	code := m.Run()
	if code == 0 {
		if err := Find(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// Find waits for goroutines to end, and returns those that do not.
func Find() error {
	for begin := time.Now(); ; {
		if err := goleak.Find(permanent...); err == nil || time.Since(begin) > exitTimeout { // it waits for half a second itself
			return err
		}
	}
}
