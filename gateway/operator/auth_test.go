package operator_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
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

// allowed lists the roles that may call each method: r for admin, o for operator, a for client, e
// for viewer, and * for callers without a token.
var allowed = map[string]string{
	"SubmitJobs": "roa", "GetJob": "roae", "ListJobs": "roae", "WatchJobs": "roae", "CancelJob": "roa",
	"ExplainJob": "roae", "DownloadResult": "roa", "RunJobs": "roa",
	"SubmitPipeline": "roa", "GetPipeline": "roae", "ListPipelines": "roae", "WatchPipeline": "roae",
	"CancelPipeline": "roa", "DownloadOutput": "roa", "AddChunks": "roa",
	"WatchResults": "roa", "ListFailedChunks": "roae", "ResumePipeline": "roa",
	"DeleteContent": "roa", "GetDeletion": "roae", "ListDeletions": "roae",
	"PutBlob": "roa", "AdmitModule": "roa", "ListModules": "roae", "FindBlobs": "roa", "PutBlobs": "roa",
	"AddRuntime": "ro", "ListRuntimes": "roae", "ResolveRuntime": "roa",
	"CreatePool": "ro", "ChangePool": "ro", "ListPools": "roae", "GetPool": "roae", "IssueInvitation": "ro", "RevokeInvitation": "ro",
	"RemoveWorker": "ro", "RequireInvitation": "r", "SubmitRestrictedJobs": "roa", "SubmitRestrictedPipeline": "roa",
	"ListWorkers": "roe", "GetWorker": "roe", "DrainWorker": "ro", "BanWorker": "ro", "ReinstateWorker": "ro",
	"ListDeadLetters": "roae", "DescribeDeadLetter": "roae", "RequeueDeadLetters": "roa", "DiscardDeadLetters": "roa",
	"EditDeadLetter": "roa", "DownloadPayload": "roa",
	"ReadEvents": "roae", "ExplainVerdict": "roae", "GetBundle": "roa", "GetStatus": "roae", "GetPolicy": "roae", "ChangePolicy": "r",
	"BeginBackup": "r", "ReadBackupRecords": "r", "ReadBackupContent": "r", "FinishBackup": "r", "RequestBackup": "r", "ListBackups": "roe",

	"CreateToken": "r", "ListTokens": "r", "RevokeToken": "r",
	"ChangeTenant": "r", "ListTenants": "roae", "GetTenant": "roae", "GetUsage": "roae",
	"GetMesh": "roe", "GetCluster": "roe", "DrainNode": "ro",
	"GetLedger": "roae*", "GetGenesis": "roae*", "GetProof": "roae*", "ListAccounts": "roae*", "GetBlock": "roae*", "GetBlocks": "roae*", "ListBlocks": "roae*",
	"GetTransaction": "roae*", "ListTransactions": "roae*", "SubmitTransaction": "roae*", "ListValidatorChanges": "roae*",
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

// TestEveryProcedureEnforcesItsRoles iterates over the schema, so that it cannot miss a procedure.
func TestEveryProcedureEnforcesItsRoles(t *testing.T) {
	soaktest.SkipShort(t)
	w := operatortest.Start(t, configWithTokens())
	bearers := map[string]string{"r": "root", "o": "ops", "a": "alice", "e": "eye"}
	seen := 0
	for _, file := range []protoreflect.FileDescriptor{
		operatorv1.File_shardy_operator_v1_operator_proto, operatorv1.File_shardy_operator_v1_ledger_proto,
		operatorv1.File_shardy_operator_v1_mesh_proto, operatorv1.File_shardy_operator_v1_cluster_proto,
		operatorv1.File_shardy_operator_v1_stream_proto, operatorv1.File_shardy_operator_v1_content_proto,
		operatorv1.File_shardy_operator_v1_tenant_proto,
		operatorv1.File_shardy_operator_v1_deletion_proto,
		operatorv1.File_shardy_operator_v1_pool_proto,
		operatorv1.File_shardy_operator_v1_backup_proto,
		operatorv1.File_shardy_operator_v1_input_proto, operatorv1.File_shardy_operator_v1_outcome_proto,
		operatorv1.File_shardy_operator_v1_token_proto, operatorv1.File_shardy_operator_v1_runtime_proto,
	} {
		all := file.Services()
		for i := range all.Len() {
			for j := range all.Get(i).Methods().Len() {
				seen++
				checkProcedureRoles(t, w, all.Get(i).Methods().Get(j), bearers)
			}
		}
	}
	if seen != len(allowed) {
		t.Errorf("the schema has %d procedures, the matrix %d", seen, len(allowed))
	}
}

func checkProcedureRoles(t *testing.T, w *operatortest.World, m protoreflect.MethodDescriptor, bearers map[string]string) {
	t.Helper()
	client, ok := allowed[string(m.Name())]
	if !ok {
		t.Errorf("%s is not in the matrix", m.Name())
		return
	}
	url := fmt.Sprintf("%s/%s/%s", w.URL, m.Parent().FullName(), m.Name())
	stream := m.IsStreamingServer()
	for _, token := range []string{"", "wrong", "Root", "rootroot"} {
		if got := call(t, url, token, stream); (got == "unauthenticated") == strings.Contains(client, "*") || got == "permission_denied" {
			t.Errorf("%s with token %q: %s", m.Name(), token, got)
		}
	}
	for role, token := range bearers {
		got := call(t, url, token, stream)
		denied := got == "permission_denied"
		if m.Name() == "ReadEvents" && role == "a" {
			denied = false // A client may call it, but may not read the whole log.
		}
		if denied == strings.Contains(client, role) || got == "unauthenticated" || got == "internal" {
			t.Errorf("%s as %s: %q", m.Name(), token, got)
		}
	}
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
