package operator_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"net/url"
	"runtime"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
)

// TestMisspeltFieldsAreRefused covers several services and every protocol that carries JSON.
func TestMisspeltFieldsAreRefused(t *testing.T) {
	cfg := configWithTokens()
	cfg.Tokens, cfg.Listen = nil, "127.0.0.1:0"
	w := operatortest.Start(t, cfg)
	send := func(method, path, kind, body string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), method, w.URL+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if kind != "" {
			req.Header.Set("Content-Type", kind)
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		answer, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return res.StatusCode, string(answer) + res.Header.Get("Grpc-Message") + res.Trailer.Get("Grpc-Message")
	}
	framed := func(text string) string { return "\x00\x00\x00\x00" + string(rune(len(text))) + text }
	const api = "/shardy.operator.v1."
	for _, c := range []struct{ method, path, kind, body, want string }{
		{http.MethodPost, api + "DeadLetterService/DiscardDeadLetters", "application/json", `{"filter":{},"dry-run":true}`, "dry-run: unknown field; did you mean dry_run?"},
		{http.MethodPost, api + "DeadLetterService/DiscardDeadLetters", "application/json; charset=utf-8", `{"filter":{"tennant":"a"}}`, "filter.tennant: unknown field"},
		{http.MethodPost, api + "LedgerService/ListAccounts", "application/json", `{"pagesize":3}`, "pagesize: unknown field; did you mean page_size?"},
		{http.MethodPost, api + "MeshService/GetMesh", "application/json", `{"peer":"x"}`, "peer: unknown field"},
		{http.MethodPost, "/grpc.health.v1.Health/Check", "application/json", `{"servise":"x"}`, "servise: unknown field; did you mean service?"},
		{http.MethodPost, api + "JobService/WatchJobs", "application/connect+json", framed(`{"id":["x"]}`), "id: unknown field"},
		{http.MethodPost, api + "JobService/ListJobs", "application/grpc-web+json", framed(`{"stat":1}`), "stat: unknown field; did you mean state?"},
		{http.MethodGet, api + "JobService/ListJobs?connect=v1&encoding=json&message=" + url.QueryEscape(`{"tennant":"a"}`), "", "", "tennant: unknown field; did you mean tenant?"},
	} {
		status, answer := send(c.method, c.path, c.kind, c.body)
		if !strings.Contains(unescaped(answer), c.want) {
			t.Errorf("%s %s: %d %q, want %q", c.path, c.body, status, answer, c.want)
		}
	}
	for _, body := range []string{`{"pageSize":3,"tenant":"a"}`, `{"page_size":3}`, `{}`} {
		if status, answer := send(http.MethodPost, api+"JobService/ListJobs", "application/json", body); status != http.StatusOK {
			t.Errorf("%s: %d %s", body, status, answer)
		}
	}
}

// unescaped removes the percent-encoding of a gRPC status message.
func unescaped(s string) string {
	if text, err := url.PathUnescape(s); err == nil {
		return text
	}
	return s
}

// TestRefusedRequestsCostLittle sends requests that are small on the wire but would be large once
// decoded.
func TestRefusedRequestsCostLittle(t *testing.T) {
	soaktest.SkipShort(t)
	cfg := configWithTokens()
	cfg.Tokens, cfg.Listen = nil, "127.0.0.1:0"
	w := operatortest.Start(t, cfg)
	const size = 16 << 20
	for kind, body := range map[string]string{
		"application/proto": strings.Repeat("\x0a\x00", size/2),
		"application/json":  `{"jobs":[` + strings.Repeat("{},", size/3) + `{}]}`,
	} {
		var packed bytes.Buffer
		z := gzip.NewWriter(&packed)
		if _, err := io.WriteString(z, body); err != nil {
			t.Fatal(err)
		}
		if err := z.Close(); err != nil {
			t.Fatal(err)
		}
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, w.URL+"/shardy.operator.v1.JobService/SubmitJobs", &packed)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", kind)
		req.Header.Set("Content-Encoding", "gzip")
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		res, err := http.DefaultClient.Do(req)
		runtime.ReadMemStats(&after)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		// Decoding these requests would take about a gigabyte.
		if got := after.TotalAlloc - before.TotalAlloc; res.StatusCode != http.StatusBadRequest || got > 16*size {
			t.Errorf("%s: %d after %d MiB of memory", kind, res.StatusCode, got>>20)
		}
	}
}
