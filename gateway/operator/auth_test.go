package operator_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
)

// configWithTokens returns a configuration with tokens for every role. Each token's secret is its
// name.
func configWithTokens() operator.Config {
	token := func(name string, role operator.Role, tenants ...string) operator.Token {
		return operator.Token{Name: name, SHA256: operator.HashToken(name), Role: role, Tenants: tenants}
	}
	return operator.Config{Tokens: []operator.Token{
		token("root", operator.Admin), token("ops", operator.Operator), token("eye", operator.Viewer),
		token("alice", operator.Client, "alice"), token("bob", operator.Client, "bob"),
	}}
}

// call sends an empty request as JSON and returns the Connect code, or "ok". A stream's error is in its last message.
func call(t *testing.T, url, token string, stream bool) string {
	t.Helper()
	body, kind := []byte("{}"), "application/json"
	if stream {
		body, kind = append([]byte{0, 0, 0, 0, 2}, body...), "application/connect+json"
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", kind)
	client := operatortest.Client(token)
	if strings.HasSuffix(url, "/RunJobs") {
		client = operatortest.HTTP2Client(t, token)
	}
	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	var answer struct {
		Code  string
		Error struct{ Code string }
	}
	if stream && res.StatusCode == http.StatusOK {
		var head [5]byte
		if _, err := io.ReadFull(res.Body, head[:]); err != nil {
			t.Fatal(err)
		}
		if head[0]&2 == 0 {
			return "ok" // A regular message means that the call was authorised.
		}
	}
	data, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	if len(data) > 0 && json.Unmarshal(data, &answer) != nil {
		return fmt.Sprintf("http %d: %s", res.StatusCode, data)
	}
	return strings.TrimSpace(strings.Join([]string{answer.Code, answer.Error.Code}, ""))
}

var rewrite = flag.Bool("rewrite", false, "regenerate testdata/procedures.txt")

// TestEveryProcedureEnforcesItsRoles calls every procedure of the schema with every role, and compares the outcomes
// with a golden file. It does not read the declared roles, so it also finds a service that is not declared.
func TestEveryProcedureEnforcesItsRoles(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	var got []string
	protoregistry.GlobalFiles.RangeFilesByPackage("shardy.operator.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				got = append(got, describeProcedure(t, w, methods.Get(j)))
			}
		}
		return true
	})
	slices.Sort(got)

	const golden = "testdata/procedures.txt"
	if *rewrite && !t.Failed() {
		if err := os.WriteFile(golden, []byte(strings.Join(got, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Split(strings.TrimSpace(string(text)), "\n")
	for _, line := range got {
		if !slices.Contains(want, line) {
			t.Errorf("%s lacks %q; if the change is intended, run this test with -rewrite", golden, line)
		}
	}
	if len(got) != len(want) {
		t.Errorf("the schema has %d procedures, but %s has %d", len(got), golden, len(want))
	}
}

// describeProcedure returns a procedure's line of the golden file, with the roles whose calls were authorised.
func describeProcedure(t *testing.T, w *operatortest.World, m protoreflect.MethodDescriptor) string {
	t.Helper()
	path := fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
	callAs := func(token string) string { return call(t, w.URL+path, token, m.IsStreamingServer()) }
	words := []string{fmt.Sprintf("%s/%s", m.Parent().Name(), m.Name())}

	tokens := map[string]string{"admin": "root", "operator": "ops", "client": "alice", "viewer": "eye"}
	for _, role := range []string{"admin", "operator", "client", "viewer"} {
		got := callAs(tokens[role])
		if got == "unauthenticated" || got == "internal" || strings.HasPrefix(got, "http 404") {
			t.Errorf("%s as %s: %q", path, role, got)
		}
		// A client may call ReadEvents, but the empty request asks for the whole log, which it may not read.
		if got != "permission_denied" || m.Name() == "ReadEvents" && role == "client" {
			words = append(words, role)
		}
	}
	if len(words) == 1 {
		t.Errorf("no role may call %s: add it to the declaration of its service", path)
	}

	public := callAs("") != "unauthenticated"
	for _, token := range []string{"", "wrong", "Root", "rootroot"} {
		got := callAs(token)
		if (got == "unauthenticated") == public || got == "permission_denied" {
			t.Errorf("%s with token %q: %s", path, token, got)
		}
	}
	if public {
		words = append(words, "anonymous")
	}

	level := m.Options().(*descriptorpb.MethodOptions).GetIdempotencyLevel()
	spec := connect.Spec{Procedure: path, IdempotencyLevel: connect.IdempotencyLevel(level)}
	if !m.IsStreamingServer() && operator.IsUnrepeatable(spec) {
		words = append(words, "(unrepeatable)")
	}
	return strings.Join(words, " ")
}

func TestInvalidConfigs(t *testing.T) {
	good := configWithTokens().Tokens[0]
	edit := func(change func(*operator.Token)) operator.Config {
		bad := good
		change(&bad)
		return operator.Config{Listen: "0.0.0.0:80", Tokens: []operator.Token{bad}}
	}
	for name, cfg := range map[string]operator.Config{
		"no tokens on all IPv4 interfaces": {Listen: "0.0.0.0:8080"},
		"no tokens on all IPv6 interfaces": {Listen: "[::]:8080"},
		"no tokens on a host name":         {Listen: "example.org:80"},
		"no address":                       {},
		"no name":                          edit(func(t *operator.Token) { t.Name = "" }),
		"secret, not hash":                 edit(func(t *operator.Token) { t.SHA256 = "hunter2" }),
		"unknown role":                     edit(func(t *operator.Token) { t.Role = "god" }),
		"admin's tenants":                  edit(func(t *operator.Token) { t.Tenants = []string{"a"} }),
		"client without tenants":           edit(func(t *operator.Token) { t.Role = operator.Client }),
		"twice":                            {Tokens: []operator.Token{good, good}},
		"one secret, twice":                {Tokens: []operator.Token{good, {Name: "other", SHA256: strings.ToUpper(good.SHA256), Role: operator.Admin}}},
		"tiny requests":                    {Listen: "localhost:1", MaxRequestBytes: 1},
	} {
		if err := cfg.Validate(); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	for _, listen := range []string{"127.0.0.1:0", "[::1]:80", "localhost:9", "127.3.2.1:1"} {
		if err := (operator.Config{Listen: listen}).Validate(); err != nil {
			t.Errorf("%s: %v", listen, err)
		}
	}
}

// Without tokens, cross-origin requests and DNS rebinding are rejected.
func TestTokenlessServerRejectsForeignOrigins(t *testing.T) {
	w := operatortest.Start(t, operator.Config{})
	for name, edit := range map[string]func(*http.Request){
		"rebound name":   func(r *http.Request) { r.Host = "evil.example:80" },
		"foreign origin": func(r *http.Request) { r.Header.Set("Origin", "https://evil.example") },
		"cross site":     func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") },
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
			w.URL+"/shardy.operator.v1.SystemService/GetStatus", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		edit(req)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != http.StatusForbidden {
			t.Errorf("%s: %s", name, res.Status)
		}
	}
	if got := call(t, w.URL+"/shardy.operator.v1.SystemService/GetStatus", "", false); got != "" {
		t.Errorf("a local call: %s", got)
	}
}
