package cmd

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestUnusedTransportsAreNotLinked checks that the binary does not depend on libp2p transports that
// are never enabled. They would add a tenth to the number of packages and slow down a new user's
// first build.
func TestUnusedTransportsAreNotLinked(t *testing.T) {
	soaktest.SkipShort(t)
	out, err := exec.Command("go", "list", "-deps", "./shardy").Output()
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(string(out)) {
		for _, idle := range []string{"github.com/quic-go/", "github.com/pion/", "github.com/libp2p/go-libp2p/config"} {
			if strings.HasPrefix(name, idle) {
				t.Errorf("cmd/shardy depends on %s", name)
			}
		}
	}
}
