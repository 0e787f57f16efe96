package python

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestVerifyRepeatsAScriptWithoutTheServer(t *testing.T) {
	soaktest.NeedExtra(t, soaktest.Variable("PYTHON_RUNTIME"))
	runtime := os.Getenv("PYTHON_RUNTIME")
	p := open(t)
	p.expect(0, "runtime add "+runtime)
	p.StartWorkers(2, "--memory", "512", "--cache-dir", filepath.Join(p.LogDir, "compiled"))
	p.write("units/__init__.py", "NAME = 'metres'\n")
	p.write("large.txt", strings.Repeat("x", 2<<20))
	p.write("divide.py", "import sys, time, units\n"+
		"print(len(open('/data/large').read()) / int(sys.argv[1]), units.NAME, time.perf_counter_ns())\n")
	p.expect(0, "run square.py --then square.py --input numbers.txt --split lines=2 -o squares --provenance plain.json")
	p.expect(0, "run divide.py --package units --data large=large.txt --param n=0..2 --max-failures 1 --keep-stderr "+
		"-o table.csv --provenance sweep.json -- {n}")
	p.expect(2, "run square.py --input numbers.txt --package absent -o x --provenance x.json", "pip download")
	p.Stop()

	p.expect(4, "verify plain.json", "needs a runtime")
	p.Must(os.Symlink(runtime, filepath.Join(p.LogDir, "python")))
	for file, want := range map[string]string{"plain.json": "computed 2 of 2", "sweep.json": "omitted: 1 chunk"} {
		// A note would say that this machine has prepared other code than the orchestrator.
		if out := p.expect(0, "verify "+file).Out; !strings.Contains(out, want) || strings.Contains(out, "note:") {
			t.Errorf("%s: got\n%swant %q", file, out, want)
		}
	}
	p.write("units/extra.py", "")
	p.expect(1, "verify sweep.json", "reads units/extra.py")
}
