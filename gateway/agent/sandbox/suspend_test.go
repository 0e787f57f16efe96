package sandbox

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSuspendedTimeDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := new(processGroup)
		ctx, cancel := g.withTimeout(t.Context(), time.Minute)
		defer cancel()
		begin := time.Now()
		time.Sleep(time.Second)
		g.suspend(true)
		time.Sleep(time.Hour)
		g.suspend(false)
		<-ctx.Done()
		wantError(t, context.Cause(ctx), ErrTimeout)
		if got := time.Since(begin); got != time.Hour+time.Minute {
			t.Errorf("timed out after %s", got)
		}
	})
}
