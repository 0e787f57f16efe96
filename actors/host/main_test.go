package host

import (
	"flag"
	"os"
	"testing"
)

// appendAhead makes newFixture give its host a log that implements events.Ahead.
var appendAhead bool

// TestMain runs every test in both append modes: first without waiting for the sync, as on the embedded log of
// `serve --data-dir`, and then waiting for it, as on a remote log. A host in a cluster always waits.
// With -short, only the first mode runs.
func TestMain(m *testing.M) {
	flag.Parse()
	appendAhead = true
	code := m.Run()
	if code == 0 && !testing.Short() && flag.Lookup("test.fuzz").Value.String() == "" {
		appendAhead = false
		code = m.Run()
	}
	os.Exit(code)
}
