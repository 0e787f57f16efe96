package cmd

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestUnusedTransportsAreNotLinked checks that only the consensus engine brings in libp2p transports
// that are never enabled, which CometBFT imports. They are about a hundred packages, and would slow
// down the build of every program and test that only follows a ledger.
func TestUnusedTransportsAreNotLinked(t *testing.T) {
	soaktest.SkipShort(t)
	out, err := exec.Command("go", "list", "-deps", "../mesh", "../mesh/blocksync", "../mesh/transport").Output()
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(string(out)) {
		for _, idle := range []string{"github.com/quic-go/", "github.com/pion/", "github.com/libp2p/go-libp2p/config"} {
			if strings.HasPrefix(name, idle) {
				t.Errorf("the mesh depends on %s", name)
			}
		}
	}
}

// TestWorkerLinksNoLargeLibrary keeps shardy-worker small and quick to build, on every system.
func TestWorkerLinksNoLargeLibrary(t *testing.T) {
	soaktest.SkipShort(t)
	large := []string{
		"connectrpc.com", "github.com/asynkron", "github.com/aws", "github.com/chromedp", "github.com/cockroachdb",
		"github.com/consensys", "github.com/cometbft", "github.com/libp2p", "github.com/prometheus",
		"go.opentelemetry.io", "gocloud.dev", "google.golang.org/grpc", "modernc.org",
		module + "/actors/host", module + "/actors/workload/inference", module + "/cmd/shardy/cli",
		module + "/cmd/shardy/examples", module + "/proto/shardy/operator",
	}
	for _, system := range []string{"linux", "darwin", "windows"} {
		list := exec.Command("go", "list", "-deps", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./shardy-worker")
		list.Env = append(list.Environ(), "GOOS="+system)
		out, err := list.Output()
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(out)) {
			names := strings.Fields(line)
			for _, imported := range names[1:] {
				if under(imported, large) && !under(names[0], large) {
					t.Errorf("%s: shardy-worker depends on %s through %s", system, imported, names[0])
				}
			}
		}
	}
}

// TestClientLinksFewPackages keeps the packages below gateway/client, which prepare work with compilers and a sandbox,
// out of the programs that import only the client.
func TestClientLinksFewPackages(t *testing.T) {
	soaktest.SkipShort(t)
	allowed := []string{
		"connectrpc.com/connect", "github.com/planetscale/vtprotobuf", "golang.org/x/sync",
		"google.golang.org/genproto/googleapis/rpc/errdetails", "google.golang.org/protobuf", module + "/proto",
		module + "/events/ctxtime", module + "/events/manifest", module + "/gateway/apischema",
		module + "/events/blocks", "github.com/klauspost/compress", // for uploads in blocks
	}
	out, err := exec.Command("go", "list", "-deps", "-f", "{{if and .DepOnly (not .Standard)}}{{.ImportPath}}{{end}}",
		"../gateway/client").Output()
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(string(out)) {
		if !under(name, allowed) {
			t.Errorf("gateway/client depends on %s", name)
		}
	}
}
