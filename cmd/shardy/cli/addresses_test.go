package cli

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
)

// deadAddress returns an address that refuses connections for the rest of the test. It is the local
// end of an open connection, so no listener can take its port.
func deadAddress(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.LocalAddr().String()
}

// unavailableServer starts a server that answers every request with Unavailable and counts the
// requests.
func unavailableServer(t *testing.T) (address string, requests *atomic.Int32) {
	requests = new(atomic.Int32)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = w.Write([]byte(`{"code":"unavailable","message":"the server is closing"}`))
	}))
	t.Cleanup(s.Close)
	return s.URL, requests
}

func TestFailoverToNextAddress(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.world.Do(operatortest.Hold)
	id := submitEcho(t, s, "x")
	busy, asked := unavailableServer(t)
	here := s.world.URL
	for _, first := range []string{deadAddress(t), busy} {
		for _, args := range [][]string{{"job", "list"}, {"job", "describe", id}, {"status"}, {"module", "admit", "echo.wasm"}} {
			if code := s.shardy(append([]string{"--address", first + "," + here}, args...)); code != 0 {
				t.Errorf("%v at %s: exit code %d: %s", args, first, code, s.err)
			}
		}
	}
	if asked.Load() == 0 {
		t.Error("the first address received no request")
	}

	if code := s.shardy([]string{"--address", deadAddress(t) + "," + here, "job", "cancel", id, "--yes"}); code != 0 {
		t.Errorf("an undelivered request was not retried at the next address: exit code %d: %s", code, s.err)
	}
}

// TestNonIdempotentCallsDoNotFailOver checks that a request without a request ID is not sent to a
// second address if the first may have received it.
func TestNonIdempotentCallsDoNotFailOver(t *testing.T) {
	s := newScript(t)
	s.world.Do(operatortest.Hold)
	submitEcho(t, s, "x")
	first, _ := unavailableServer(t)
	second, asked := unavailableServer(t)
	key := s.env["KEY"]
	if code := s.shardy([]string{"--address", first + "," + second, "worker", "drain", key, "--yes"}); code != core.ExitUnavailable ||
		!strings.Contains(s.err, first+" may or may not have executed the request") || asked.Load() != 0 {
		t.Errorf("exit code %d, the second address received %d requests: %s", code, asked.Load(), s.err)
	}
}

func TestErrorNamesAllAddresses(t *testing.T) {
	s := newScript(t)
	a, b := "http://"+deadAddress(t), "http://"+deadAddress(t)
	for _, args := range [][]string{{"job", "list"}, {"job", "watch"}, {"event", "tail"}, {"worker", "drain", s.env["KEY"], "--yes"}} {
		code := s.shardy(append([]string{"--json", "--address", a + "," + b}, args...))
		if code != core.ExitUnavailable || strings.Count(s.err, a+": ") != 1 || strings.Count(s.err, b+": ") != 1 || !strings.Contains(s.err, `"code":"unavailable"`) {
			t.Errorf("%v: exit code %d: %s", args, code, s.err)
		}
	}
}

// TestFailoverSubmitsJobOnce checks that only one job exists if the first address accepts the
// submission but its response is lost.
func TestFailoverSubmitsJobOnce(t *testing.T) {
	s := newScript(t)
	module := admitEcho(t, s)
	s.write("payload", []byte("x"))
	p := newFlakyProxy(t, s.world.URL)
	p.mu.Lock()
	p.budgets = []int64{1}
	p.mu.Unlock()
	if code := s.shardy([]string{"--address", p.url + "," + s.world.URL, "job", "submit", module, "--input", "payload"}); code != 0 {
		t.Fatal(s.err)
	}
	id := firstWord(s.out)
	if code := s.shardy([]string{"job", "list"}); code != 0 || strings.Count(s.out, id) != 1 || strings.Count(s.out, "\n") != 2 {
		t.Errorf("want only job %s:\n%s%s", id, s.out, s.err)
	}
	if p.connections() == 0 {
		t.Error("the first address received no connection")
	}
}

// TestWatchResumesAtNextAddress checks that a watch continues at the second address, without
// duplicates, when the first one goes down.
func TestWatchResumesAtNextAddress(t *testing.T) {
	s := newScript(t)
	s.world.Do(operatortest.Hold)
	id := submitEcho(t, s, "x")
	a, b := newFlakyProxy(t, s.world.URL), newFlakyProxy(t, s.world.URL)
	out, code := s.start(t.Context(), "--address", a.url+","+b.url, "job", "watch", id)
	eventually(t, "the watch reports the job as open", func() bool { return strings.Contains(out.String(), "open") })
	if b.connections() != 0 {
		t.Error("the second address was used although the first one is available")
	}
	a.listener.Close()
	a.cut()
	eventually(t, "the watch connects to the second address", func() bool { return b.connections() > 0 })
	s.world.Release(operatortest.Echo)
	if got := <-code; got != 0 || strings.Count(out.String(), "open") != 1 || strings.Count(out.String(), "verified") != 1 {
		t.Errorf("exit code %d\n%s", got, out)
	}
}
