package released

import (
	_ "embed"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

//go:embed testdata/pyapi.txt
var pythonAPI string

//go:embed testdata/pyapi.py
var listPythonAPI string

func TestPythonClientKeepsItsNames(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.Need(t, soaktest.Programs("python3"))
	list := exec.CommandContext(t.Context(), "python3", "-B", "-c", listPythonAPI)
	list.Env = append(list.Environ(), "PYTHONPATH=../../../../gateway/client/python")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	present := slices.Collect(strings.Lines(string(out)))
	for name := range strings.Lines(pythonAPI) {
		if !slices.Contains(present, name) {
			t.Errorf("the client no longer has %s", name)
		}
	}
}
