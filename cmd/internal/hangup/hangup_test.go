package hangup

import (
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyASignalFromAClosingTerminalStops(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		attached       bool
		signal, closes time.Duration
		stops          bool
	}{
		"a service is reloaded":            {false, time.Second, 0, false},
		"a reload while the terminal runs": {true, time.Second, never, false},
		"the terminal closes first":        {true, 11 * time.Second, 10 * time.Second, true},
		"the signal arrives first":         {true, 10 * time.Second, 11 * time.Second, true},
		"a disowned process is reloaded":   {true, 20 * time.Second, 10 * time.Second, false},
		"it is disowned after a reload":    {true, 10 * time.Second, 20 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				signals, reloads, start := make(chan os.Signal, 1), make(chan os.Signal, 1), time.Now()
				var stopped atomic.Bool
				go func() {
					watch(t.Context(), signals, reloads, c.attached, func() bool { return time.Since(start) < c.closes })
					stopped.Store(true)
				}()
				time.Sleep(c.signal)
				signals <- syscall.SIGHUP
				time.Sleep(time.Minute)
				synctest.Wait()
				if stopped.Load() != c.stops || len(reloads) != 1 {
					t.Errorf("stopped: %v, want %v; %d reloads, want 1", stopped.Load(), c.stops, len(reloads))
				}
			})
		})
	}
}
