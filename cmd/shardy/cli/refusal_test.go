package cli

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// proxyThatAnswers starts a proxy to the script's orchestrator. It handles one procedure with
// answer instead of forwarding it, and counts those requests.
func (s *script) proxyThatAnswers(procedure string, answer http.HandlerFunc) (address string, requests *atomic.Int32) {
	to, err := url.Parse(s.world.URL)
	if err != nil {
		s.t.Fatal(err)
	}
	forward, requests := httputil.NewSingleHostReverseProxy(to), new(atomic.Int32)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/"+procedure) {
			forward.ServeHTTP(w, r)
			return
		}
		requests.Add(1)
		answer(w, r)
	}))
	s.t.Cleanup(proxy.Close)
	return proxy.URL, requests
}

func respond(status int, contentType, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func TestPermanentRefusalIsReportedAtOnce(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.write("in", make([]byte, 20<<10)) // large enough for an upload of its own
	for _, c := range []struct {
		procedure string
		answer    http.HandlerFunc
		want      string
	}{
		{"PutBlob", respond(413, "text/html", "<html>"), "HTTP 413 Request Entity Too Large: a proxy limits the size"},
		{"PutBlob", respond(413, "application/json", `{"message":"too large"}`), "client_max_body_size"},
		{"PutBlob", respond(400, "text/plain", "bad\nrequest"), `HTTP 400 Bad Request ("bad")`},
		{"PutBlob", respond(501, "text/html", ""), "HTTP 501"},
		{"PutBlob", respond(200, "text/html", "<form>"), "a web page"},
		{"AdmitModule", respond(413, "text/html", ""), "HTTP 413"},
		{"SubmitPipeline", respond(403, "text/html", ""), "HTTP 403 Forbidden"},
		{"DownloadOutput", respond(405, "text/html", ""), "HTTP 405"},
	} {
		address, requests := s.proxyThatAnswers(c.procedure, c.answer)
		s.check("run echo.wasm --input in --timeout 1m --address "+address, core.ExitRefused, c.want)
		if requests.Load() != 1 || strings.Contains(s.err, "the submitted work continues") {
			t.Errorf("%s: %d requests, %s", c.want, requests.Load(), s.err)
		}
	}
}

func TestMinimumVersionNeedsAReleaseThatEnforcesIt(t *testing.T) {
	s := newScript(t)
	const unset, set = `"min_worker_version": ""`, `"min_worker_version": "1.2.3"`
	shown := func() string {
		s.check("policy show", core.ExitOK, "")
		return s.out
	}
	s.write("policy.json", []byte(strings.Replace(shown(), unset, set, 1)))
	const change = "policy set policy.json --reason test --yes"
	earlier, _ := s.proxyThatAnswers("ModerateName", http.NotFound)
	s.check(change+" --address "+earlier, core.ExitRefused, "upgrade it")
	if !strings.Contains(shown(), unset) {
		t.Errorf("the refused policy was stored: %s", s.out)
	}
	s.check(change, core.ExitOK, "")
	if !strings.Contains(shown(), set) {
		t.Errorf("the policy was not stored: %s", s.out)
	}
}

// TestRefusalDuringUpload checks the case that a proxy responds and closes the connection while a
// chunk is still being sent.
func TestRefusalDuringUpload(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.write("in", bytes.Repeat([]byte("x"), submit.MaxInput))
	address, _ := s.proxyThatAnswers("PutBlob", func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		fmt.Fprint(conn, "HTTP/1.1 413 Request Entity Too Large\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
		conn.Close()
	})
	s.check("run echo.wasm --input in --timeout 1m --address "+address, core.ExitRefused, "HTTP 413")
	s.check("run echo.wasm --input in --detach --timeout 1m --address "+address+","+s.world.URL, core.ExitOK, "")
}

func TestRetryMessageMentionsOnlySubmittedWork(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newParallelScript(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cases := []struct {
		procedure string
		submitted bool
		out       *syncBuffer
		code      <-chan int
	}{{procedure: "PutBlob"}, {procedure: "DownloadOutput", submitted: true}}
	// The commands run concurrently, because each takes seconds to announce its retries.
	for i, c := range cases {
		// The input is large enough for an upload of its own. It differs between the commands, because
		// content that the server already has is not uploaded again.
		s.write(c.procedure, bytes.Repeat([]byte{byte(i)}, 20<<10))
		address, _ := s.proxyThatAnswers(c.procedure, respond(502, "text/html", ""))
		cases[i].out, cases[i].code = s.start(ctx, "run", s.path("echo.wasm"), "--input", s.path(c.procedure), "--address", address)
	}
	for _, c := range cases {
		eventually(t, "a retry is announced", func() bool { return strings.Contains(c.out.String(), "retrying") })
	}
	cancel()
	for _, c := range cases {
		if <-c.code; strings.Contains(c.out.String(), "the submitted work continues") != c.submitted {
			t.Errorf("%s fails: %s", c.procedure, c.out)
		}
	}
}
