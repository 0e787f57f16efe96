package cmd

import (
	"os/exec"
	"strings"
	"testing"
)

// TestNothingIdleIsBuilt holds that the binary is free of transports that are never switched on: they made up a tenth of
// the packages, and whoever tries the product first waits for its build.
func TestUnusedTransportsAreNotLinked(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "./shardy").Output()
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(string(out)) {
		for _, idle := range []string{"github.com/quic-go/", "github.com/pion/", "github.com/libp2p/go-libp2p/config"} {
			if strings.HasPrefix(name, idle) {
				t.Errorf("cmd/shardy is built with %s", name)
			}
		}
	}
}
