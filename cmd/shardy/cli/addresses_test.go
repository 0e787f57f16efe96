package cli

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
)

// gone is an address where nobody listens, nor will: it is the near end of a connection.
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

// closing is a process that can serve nobody, and counts who asked.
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
		t.Error("nobody asked the first address")
	}

	if code := s.shardy([]string{"--address", deadAddress(t) + "," + here, "job", "cancel", id, "--yes"}); code != 0 {
		t.Errorf("an order that nobody has heard is not given to the next: exit code %d: %s", code, s.err)
	}
}

// TestOrdersAreNotRepeated: one that somebody may have heard is not given to another without a request id.
func TestNonIdempotentCallsDoNotFailOver(t *testing.T) {
	s := newScript(t)
	s.world.Do(operatortest.Hold)
	submitEcho(t, s, "x")
	first, _ := unavailableServer(t)
	second, asked := unavailableServer(t)
	key := s.env["KEY"]
	if code := s.shardy([]string{"--address", first + "," + second, "worker", "drain", key, "--yes"}); code != core.ExitUnavailable ||
		!strings.Contains(s.err, first+" may have done it or not") || asked.Load() != 0 {
		t.Errorf("exit code %d, the other was asked %d times: %s", code, asked.Load(), s.err)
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

// TestSubmittedOnce: the first address takes the work, and is gone before it can say so.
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
		t.Errorf("want %s alone:\n%s%s", id, s.out, s.err)
	}
	if p.connections() == 0 {
		t.Error("the first address was not asked")
	}
}

// TestWatchGoesOnElsewhere: the process that told of a job ends, and another one tells the rest.
func TestWatchResumesAtNextAddress(t *testing.T) {
	s := newScript(t)
	s.world.Do(operatortest.Hold)
	id := submitEcho(t, s, "x")
	a, b := newFlakyProxy(t, s.world.URL), newFlakyProxy(t, s.world.URL)
	out, code := s.start(t.Context(), "--address", a.url+","+b.url, "job", "watch", id)
	eventually(t, "the watch tells that the job is open", func() bool { return strings.Contains(out.String(), "open") })
	if b.connections() != 0 {
		t.Error("the second address was asked although the first one answers")
	}
	a.listener.Close()
	a.cut()
	eventually(t, "it connects to the other", func() bool { return b.connections() > 0 })
	s.world.Release(operatortest.Echo)
	if got := <-code; got != 0 || strings.Count(out.String(), "open") != 1 || strings.Count(out.String(), "verified") != 1 {
		t.Errorf("exit code %d\n%s", got, out)
	}
}
