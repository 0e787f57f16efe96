package client

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

var errRate = serverError(connect.CodeResourceExhausted, "RATE", nil)

func TestRateLimitIsNotAnOutage(t *testing.T) {
	soaktest.SkipShort(t)
	for name, call := range retriedCalls {
		for addresses := 1; addresses <= 2; addresses++ {
			for _, reason := range []string{"RATE", "BUSY", "STREAMS"} {
				refusal := serverError(connect.CodeResourceExhausted, reason, nil)
				synctest.Test(t, func(t *testing.T) {
					e := &election{err: refusal, lasts: 40 * time.Second}
					err := call(t.Context(), e.dial(t, addresses))
					late := time.Since(e.begin) - e.lasts
					if err != nil || late > time.Second || len(e.messages) != 1 || !strings.Contains(e.messages[0], "limits") {
						t.Errorf("%s: %v, %s late, after the messages %q", name, err, late, e.messages)
					}
				})
			}
		}
	}
}

func TestWaitForARateLimitEnds(t *testing.T) {
	soaktest.SkipShort(t)
	for name, call := range retriedCalls {
		synctest.Test(t, func(t *testing.T) {
			e := &election{err: errRate, lasts: time.Hour}
			err := call(t.Context(), e.dial(t, 1))
			if took := time.Since(e.begin); Reason(err) != "RATE" || took.Truncate(time.Minute) != throttleTimeout {
				t.Errorf("%s: %v after %s", name, err, took)
			}
		})
	}
}

func TestRateLimitOfAProxyIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		c := dialHandler(t, func(w http.ResponseWriter, _ *http.Request) {
			if time.Since(begin) < 5*time.Second {
				http.Error(w, "slow down", http.StatusTooManyRequests)
				return
			}
			w.Header().Set("Content-Type", "application/proto")
			w.WriteHeader(http.StatusOK)
		}, "http://anna.invalid")
		if err := retriedCalls["submission"](t.Context(), c); err != nil {
			t.Error(err)
		}
	})
}
