package single

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
)

// TestTokensAndRoles checks that an orchestrator with tokens rejects requests without a valid token
// and requests that exceed the token's role.
func TestTokensAndRoles(t *testing.T) {
	t.Parallel()
	soaktest.SkipShort(t)
	s := site.New(t, site.QuickPolicy())
	tokens, err := json.Marshal([]operator.Token{
		{Name: "root", SHA256: operator.HashToken("root-secret"), Role: operator.Admin},
		{Name: "ops", SHA256: operator.HashToken("ops-secret"), Role: operator.Operator},
		{Name: "ann", SHA256: operator.HashToken("ann-secret"), Role: operator.Client, Tenants: []string{"ann"}},
		{Name: "bob", SHA256: operator.HashToken("bob-secret"), Role: operator.Client, Tenants: []string{"bob"}},
		{Name: "eye", SHA256: operator.HashToken("eye-secret"), Role: operator.Viewer},
	})
	s.Must(err)
	s.Flags = append(s.Flags, "--tokens", s.WriteFile("tokens.json", tokens))
	s.Start()
	s.StartWorker("worker-a", s.Addr) // Workers authenticate with keys, not tokens.
	s.StartWorker("worker-b", s.Addr)

	module, chunk := s.WriteFile("primes.wasm", examples.Module("primes")), s.WriteFile("chunk", (&site.Task{Low: 1, High: 999}).Chunk())
	as := func(secret string, args ...string) site.Result {
		t.Helper()
		return s.ShardyEnv([]string{"SHARDY_TOKEN=" + secret}, append(args, "--json")...)
	}
	var admitted struct{ Name string }
	if r := as("ann-secret", "module", "admit", module, "--canary", chunk); r.Code == 0 {
		r.JSON(t, &admitted)
	} else {
		t.Fatalf("module admit with a client token: exit %d %s", r.Code, r.ErrOut)
	}
	submit := []string{"job", "submit", admitted.Name, "--input", chunk, "--min-tier", "1"}
	r := as("ann-secret", append(submit, "--wait", "--timeout", site.Timeout(60e9).String())...)
	if r.Code != 0 {
		t.Fatalf("ann's job: exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
	}
	var job struct{ ID string }
	r.JSON(t, &job)

	for _, c := range []struct {
		caller, secret string
		code           int
		args           []string
	}{
		{"no token", "", 4, []string{"status"}},
		{"no token", "", 4, submit},
		{"no token", "", 4, []string{"event", "read"}},
		{"unknown token", "guess", 4, []string{"status"}},
		{"unknown token", "guess", 4, []string{"job", "describe", job.ID}},
		{"ann", "ann-secret", 0, []string{"job", "describe", job.ID}},
		{"ann", "ann-secret", 0, []string{"job", "result", job.ID, "--output", s.LogDir + "/ann"}},
		{"ann", "ann-secret", 4, append(submit, "--tenant", "bob")},
		{"ann", "ann-secret", 4, []string{"policy", "set", s.LogDir + "/policy.json", "--reason", "x", "--yes"}},
		// Another tenant must not learn that the job exists.
		{"bob", "bob-secret", 3, []string{"job", "describe", job.ID}},
		{"bob", "bob-secret", 3, []string{"job", "result", job.ID, "--output", s.LogDir + "/bob"}},
		{"bob", "bob-secret", 3, []string{"job", "cancel", job.ID, "--reason", "x", "--yes"}},
		{"the viewer", "eye-secret", 0, []string{"job", "describe", job.ID}},
		{"the viewer", "eye-secret", 4, []string{"job", "result", job.ID, "--output", s.LogDir + "/eye"}},
		{"the viewer", "eye-secret", 4, submit},
		{"the viewer", "eye-secret", 4, []string{"dlq", "requeue", job.ID, "--reason", "x"}},
		{"the operator", "ops-secret", 0, []string{"worker", "list"}},
		{"the operator", "ops-secret", 4, []string{"policy", "set", s.LogDir + "/policy.json", "--reason", "x", "--yes"}},
		{"the admin", "root-secret", 0, []string{"event", "read", "job-" + job.ID}},
		{"the admin", "root-secret", 0, []string{"status"}},
	} {
		r := as(c.secret, c.args...)
		if r.Code != c.code {
			t.Errorf("%s: shardy %s: exit %d, want %d\n%s%s", c.caller, strings.Join(c.args, " "), r.Code, c.code, r.Out, r.ErrOut)
		}
		if strings.Contains(r.Out+r.ErrOut, "-secret") {
			t.Errorf("%s: a token was printed: %s%s", c.caller, r.Out, r.ErrOut)
		}
	}
	if r := as("bob-secret", "job", "list"); r.Code != 0 || strings.Contains(r.Out, job.ID) {
		t.Errorf("bob's list: exit %d %s", r.Code, r.Out)
	}
	res, err := http.Get(s.URL() + "/healthz") // Health checks need no token.
	s.Must(err)
	res.Body.Close()
	if res.StatusCode != http.StatusOK {
		t.Errorf("health without a token: %s", res.Status)
	}
	s.Stop()
	s.CheckLog()
}

// TestServeRejectsUnsafeOrInvalidConfig checks that serve refuses to listen on a public address
// without tokens, and that it rejects invalid token files, policies and flag values.
func TestServeRejectsUnsafeOrInvalidConfig(t *testing.T) {
	soaktest.SkipShort(t)
	s := site.New(t, site.QuickPolicy())
	for _, bad := range [][]string{
		{"--listen", "0.0.0.0:0"},
		{"--tokens", s.WriteFile("none.json", []byte("[]"))},
		{"--tokens", s.WriteFile("plain.json", []byte(`[{"Name":"x","Token":"secret"}]`))},
		{"--tokens", s.WriteFile("role.json", []byte(`[{"Name":"x","SHA256":"`+operator.HashToken("x")+`","Role":"king"}]`))},
		{"--policy", s.WriteFile("policy-3.json", []byte(`{"standard":{}}`))},
		{"--node", "a b"},
		{"--log-format", "xml"},
		{"--listen", "127.0.0.1:99999"},
	} {
		r := site.Command(t, nil, append([]string{"serve", "--data-dir", s.Dir}, bad...)...)
		if r.Code == 0 || r.ErrOut == "" || r.Out != "" {
			t.Errorf("serve %s: exit %d\n%s%s", strings.Join(bad, " "), r.Code, r.Out, r.ErrOut)
		}
	}
}
