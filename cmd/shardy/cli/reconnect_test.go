package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
)

// flakyProxy is a TCP proxy that can cut its connections.
type flakyProxy struct {
	url, to  string
	listener net.Listener

	mu sync.Mutex
	// response bytes to forward on each of the next connections before cutting it; later ones are
	// unlimited
	budgets  []int64
	open     map[net.Conn]bool
	accepted int // number of connections so far
}

func newFlakyProxy(t *testing.T, to string) *flakyProxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &flakyProxy{listener: l, url: "http://" + l.Addr().String(), to: strings.TrimPrefix(to, "http://"), open: map[net.Conn]bool{}}
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { p.serve(c) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		p.cut()
		serving.Wait()
	})
	return p
}

func (p *flakyProxy) serve(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", p.to)
	if err != nil {
		return
	}
	defer server.Close()
	p.mu.Lock()
	var answer io.Reader = server
	if len(p.budgets) > 0 {
		answer = io.LimitReader(server, p.budgets[0])
		p.budgets = p.budgets[1:]
	}
	p.open[client] = true
	p.accepted++
	p.mu.Unlock()
	var asking sync.WaitGroup
	asking.Go(func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	})
	_, _ = io.Copy(client, answer) // Errors are expected, because connections are cut on purpose.
	client.Close()
	server.Close()
	asking.Wait()
	p.mu.Lock()
	delete(p.open, client)
	p.mu.Unlock()
}

func (p *flakyProxy) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.open {
		c.Close()
	}
}

func (p *flakyProxy) connections() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.accepted
}

// syncBuffer is a buffer that a test can read while a command writes to it.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *syncBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *syncBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func eventually(t *testing.T, description string, cond func() bool) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); !cond(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("timed out waiting until " + description)
		}
	}
}

// start runs a command in the background. It returns the combined output and a channel for the exit
// code.
func (s *script) start(ctx context.Context, args ...string) (out *syncBuffer, code <-chan int) {
	out, done := &syncBuffer{}, make(chan int, 1)
	go func() {
		done <- run(ctx, args, strings.NewReader(""), out, out, func(k string) string { return s.env[k] })
	}()
	return out, done
}

// admitEcho admits the echo module and returns its name.
func admitEcho(t *testing.T, s *script) string {
	t.Helper()
	if code := s.shardy([]string{"module", "admit", s.path("echo.wasm")}); code != 0 {
		t.Fatal(s.err)
	}
	_, rest, _ := strings.Cut(s.out, "module:")
	return firstWord(rest)
}

func submitEcho(t *testing.T, s *script, payload string) string {
	t.Helper()
	s.write("payload", []byte(payload))
	module := admitEcho(t, s)
	if code := s.shardy([]string{"job", "submit", module, "--input", "payload"}); code != 0 {
		t.Fatal(s.err)
	}
	return firstWord(s.out)
}

func TestWatchReconnects(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.world.Do(operatortest.Hold)
	id := submitEcho(t, s, "x")
	p := newFlakyProxy(t, s.world.URL)
	out, code := s.start(t.Context(), "--address", p.url, "job", "watch", id)
	eventually(t, "the watch reports the job as open", func() bool { return strings.Contains(out.String(), "open") })
	before := p.connections()
	p.cut()
	eventually(t, "the command reconnects", func() bool { return p.connections() > before })
	s.world.Release(operatortest.Echo)
	if got := <-code; got != 0 || strings.Count(out.String(), "open") != 1 || strings.Count(out.String(), "verified") != 1 {
		t.Errorf("exit code %d\n%s", got, out)
	}
}

// TestWatchAllMissesNothingAcrossReconnects checks that a job that ends between two connections is
// reported exactly once.
func TestWatchAllMissesNothingAcrossReconnects(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	p := newFlakyProxy(t, s.world.URL)
	ctx, cancel := context.WithCancel(t.Context())
	out, code := s.start(ctx, "--address", p.url, "job", "watch")
	n := 0
	eventually(t, "the watch has started", func() bool { // A watch reports only jobs that end after it starts.
		n++
		submitEcho(t, s, fmt.Sprint("before ", n))
		return strings.Contains(out.String(), "verified")
	})
	var ids []string
	for _, payload := range []string{"a", "b", "c"} {
		p.cut()
		id := submitEcho(t, s, payload)
		ids = append(ids, id)
		eventually(t, "job "+id+" is reported", func() bool { return strings.Contains(out.String(), id) })
	}
	cancel()
	<-code
	for _, id := range ids {
		if strings.Count(out.String(), id) != 1 {
			t.Errorf("%s was not reported exactly once:\n%s", id, out)
		}
	}
}

// TestRunResumesWatchAndDownload cuts the connection while run waits for the pipeline, and again
// during the download.
func TestRunResumesWatchAndDownload(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	input := bytes.Repeat([]byte("0123456789abcdef"), 128<<10)
	s.write("in", input)
	s.world.Do(operatortest.Hold)
	p := newFlakyProxy(t, s.world.URL)
	out, code := s.start(t.Context(), "--address", p.url, "run", "echo.wasm", "--input", "in", "--output", "out", "--chunk-size", "500000")
	eventually(t, "run shows progress", func() bool { return strings.Contains(out.String(), "stage 1/1") })
	before := p.connections()
	p.cut()
	eventually(t, "the command reconnects", func() bool { return p.connections() > before })
	p.mu.Lock()
	p.budgets = []int64{300_000, 1_100_000}
	p.mu.Unlock()
	p.cut()
	s.world.Release(operatortest.Echo)
	if got := <-code; got != 0 {
		t.Fatalf("exit code %d\n%s", got, out)
	}
	if got, err := os.ReadFile(s.path("out")); err != nil || !bytes.Equal(got, input) {
		t.Errorf("%d bytes of %d: %v", len(got), len(input), err)
	}
}

// TestNoRetryIfOrchestratorNeverResponded checks that a watch fails quickly if the address is
// wrong.
func TestNoRetryIfOrchestratorNeverResponded(t *testing.T) {
	s := newScript(t)
	gone := newFlakyProxy(t, s.world.URL)
	gone.listener.Close()
	p := newFlakyProxy(t, gone.url)
	for _, args := range [][]string{{"job", "watch"}, {"job", "watch", strings.Repeat("0", 26)}, {"event", "tail", "--history"}} {
		out, code := s.start(t.Context(), append([]string{"--address", p.url}, args...)...)
		if got := <-code; got != core.ExitUnavailable {
			t.Errorf("%v: exit code %d\n%s", args, got, out)
		}
	}
}
