package workercmd

import (
	"crypto/ed25519"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/operators"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func chooseFrom(t *testing.T, args string) (operators.Config, error) {
	var f workerFlags
	cmd := new(cobra.Command)
	f.register(cmd)
	f.keyFile = filepath.Join(t.TempDir(), "worker.key")
	if err := cmd.ParseFlags(strings.Fields(args)); err != nil {
		t.Fatal(err)
	}
	return f.chooseOperators(cmd)
}

func TestInvalidOperatorFlagsAreRefused(t *testing.T) {
	for args, want := range map[string]string{
		"--operator a,share=0":             "1 to 1000",
		"--operator a,share=1,b,share=2":   "repeated",
		"--operator share=2":               "want an address",
		"--operator a,key=12":              "64 hexadecimal",
		"--operator a,weight=2":            "unknown option",
		"--operator a --operator b,a":      "same address",
		"--operator a --operator A:80":     "same address",
		"--server https://a/#top":          `remove "#"`,
		"--operator https://a/?from=x":     `remove "?"`,
		"--operator a --invitation x":      "is for --server",
		"--operator a,shardy-invitation.x": "into a file",
		"--mesh-bootstrap a":               "needs --mesh-genesis",
		"--mesh-genesis operators.go":      "not a genesis",
	} {
		if _, err := chooseFrom(t, args); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

func TestOperatorsShareNoInvitationCacheOrTrust(t *testing.T) {
	served, err := chooseFrom(t, "--server http://a --invitation secret --operator b")
	if err != nil {
		t.Fatal(err)
	}
	served.Discovery = new(operators.Discovery)
	template := agent.Config{CacheDir: t.TempDir(), Log: slog.Default(), PrivateMirrors: true, Key: make(ed25519.PrivateKey, ed25519.PrivateKeySize)}
	s := &agentSet{operators: served, wallet: new(pay.Wallet)}
	s.init(template, sandbox.Config{})
	caches := map[string]bool{template.CacheDir: true}
	found := &operators.Operator{Servers: []string{"http://a"}, Key: []byte("key"), Discovered: true}
	for i, o := range append(served.Named, found) {
		cfg, _ := s.assign(o, nil)
		if caches[cfg.CacheDir] || (cfg.Invitation != "") != (i == 0) || cfg.PublicOnly != o.Discovered {
			t.Errorf("operator %d: %+v", i, cfg)
		}
		caches[cfg.CacheDir] = true
	}
}

func FuzzParseOperator(f *testing.F) {
	f.Add("https://a,b:1,share=3,invitation-file=x,key=" + strings.Repeat("0", 64))
	f.Fuzz(func(t *testing.T, text string) {
		o, err := parseOperator(text)
		if err == nil && (len(o.Servers) == 0 || o.Share < 1 || o.Share > sharing.MaxShare) {
			t.Fatalf("accepted %+v", o)
		}
	})
}

func TestDiscoveryCountsTowardsTheDataLimit(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	genesis := &ledgerv1.Genesis{ChainId: "c", Params: &ledgerv1.Params{}, Validators: []*ledgerv1.Validator{{}}}
	encoded, _ := proto.Marshal(genesis)
	file := filepath.Join(t.TempDir(), "genesis")
	if err := os.WriteFile(file, encoded, 0o600); err != nil {
		t.Fatal(err)
	}
	served, err := chooseFrom(t, "--mesh-allow-private --mesh-bootstrap "+server.URL+" --mesh-genesis "+file)
	if err != nil {
		t.Fatal(err)
	}
	agents := &agentSet{operators: served}
	for i, transport := range []http.RoundTripper{served.Discovery.SeedTransport, served.Discovery.Transport} {
		before := agents.Traffic()
		response, err := (&http.Client{Transport: transport}).Get(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if agents.Traffic() == before {
			t.Errorf("transport %d counts nothing", i)
		}
	}
}
