package python

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// A project is a deployment and the current directory, which holds the user's files.
type project struct{ *site.Site }

func (p project) write(name, content string) {
	p.Helper()
	p.Must(os.MkdirAll(filepath.Dir(name), 0o700))
	p.Must(os.WriteFile(name, []byte(content), 0o600))
}

// expect runs a command. It checks the exit code, and that each of the texts is on standard error.
func (p project) expect(code int, command string, texts ...string) site.Result {
	p.Helper()
	r := p.ShardyEnv([]string{"SHARDY_RUNTIMES=" + p.LogDir}, strings.Fields(command)...)
	for _, text := range append(texts, "") {
		if r.Code != code || !strings.Contains(r.ErrOut, text) {
			p.Fatalf("shardy %s: got the exit code %d, want %d and %q\n%s%s", command, r.Code, code, text, r.Out, r.ErrOut)
		}
	}
	return r
}

// output runs a command that must succeed, and compares its standard output.
func (p project) output(want, command string, texts ...string) {
	p.Helper()
	if got := p.expect(0, command, texts...).Out; got != want {
		p.Errorf("shardy %s: got %q, want %q", command, got, want)
	}
}

func open(t *testing.T) project { return enter(t, site.Open(t, site.QuickPolicy())) }

func enter(t *testing.T, s *site.Site) project {
	p := project{s}
	t.Chdir(t.TempDir())
	p.write("numbers.txt", "1\n2\n3\n4\n")
	p.write("square.py", "import sys\nfor line in sys.stdin:\n    print(int(line) ** 2)\n")
	return p
}

func TestWithoutARuntimeTheErrorsGiveTheCommandsToRun(t *testing.T) {
	p := open(t)
	p.expect(3, "run square.py --input numbers.txt", "cmd/python-runtime/build.sh", "shardy runtime add")
	p.expect(3, "runtime add", "cmd/python-runtime/build.sh "+filepath.Join(p.LogDir, "python"))
	p.expect(3, "runtime add python-pandas", "build.sh --runtime python-pandas")
	p.expect(4, "wasm run square.py --input numbers.txt", "shardy run square.py")
	p.write("p.wasm", "\x00asm")
	p.expect(2, "run p.wasm --input numbers.txt --package six", "only to Python scripts")
}

// The parts share one deployment, because every process takes seconds to compile the interpreter.
func TestScriptsRunAsVerifiedJobs(t *testing.T) {
	soaktest.NeedExtra(t, soaktest.Variable("PYTHON_RUNTIME"))
	runtime := os.Getenv("PYTHON_RUNTIME")
	p := open(t)
	p.expect(0, "runtime add "+runtime)
	p.Stop()
	p.Start()
	if list := p.expect(0, "runtime list").Out; !strings.Contains(list, "python  3.13") {
		t.Errorf("after a restart, the runtimes are:\n%s", list)
	}
	p.StartWorkers(2, "--memory", "512", "--cache-dir", filepath.Join(p.LogDir, "compiled"))
	p.checkStagesAndSettings()
	p.checkPackages()
	p.checkCredentials()
	p.checkFailures()
	p.checkOneModuleServedAll()
	p.checkDataAndOutputFiles()
	p.checkSweep()
	p.Stop()
	p.CheckLog()
}

func TestUncheckedBytecodeIsNotUsed(t *testing.T) {
	soaktest.NeedExtra(t, soaktest.Variable("PYTHON_RUNTIME"))
	policy := site.QuickPolicy()
	policy.RefereeCpuMsPerMinute = 0
	p := enter(t, site.Open(t, policy))
	p.expect(0, "runtime add "+os.Getenv("PYTHON_RUNTIME"))
	p.StartWorkers(2, "--memory", "512", "--cache-dir", filepath.Join(p.LogDir, "compiled"))
	p.write("units.py", "NAME = 'metres'\n")
	p.write("label.py", "import os, units\nprint(units.NAME, os.path.exists(units.__cached__))\n")
	p.output("metres False\n", "run label.py --input numbers.txt --package units.py", "cannot check bytecode")
}

func (p project) checkStagesAndSettings() {
	p.output("1\n4\n9\n16\n", "run square.py --input numbers.txt --split lines=1")
	p.write("sum", "#!/usr/bin/env python3\nimport sys\nprint(sum(map(int, sys.stdin)))\n")
	p.output("354\n", "run square.py --then square.py --reduce sum --input numbers.txt --split lines=1")

	p.write("show.py", "import os, sys\nprint(sys.argv[1:], *map(os.environ.get, ['A', 'SHARDY_CHUNK']), sys.stdin.read().split())\nsys.exit(7)\n")
	p.output("['é'] b 0 ['1', '2']\n['é'] b 1 ['3', '4']\n", "run show.py --input numbers.txt --split lines=2 --arg é --env A=b --chunk-env --ok-status 7")

	p.write("draw.py", "import random\nprint(random.random())\n")
	drawn := strings.Fields(p.expect(0, "run draw.py --input numbers.txt --split lines=2").Out)
	if len(drawn) != 2 || drawn[0] == drawn[1] {
		p.Errorf("two chunks have drawn %q", drawn)
	}
}

func (p project) checkPackages() {
	p.write("job/units/__init__.py", "import pathlib\nNAME = pathlib.Path(__file__).with_name('name.txt').read_text()\n")
	p.write("job/units/name.txt", "metres")
	p.write("job/label.py", "import os, units\nprint(units.NAME, os.path.exists(units.__cached__))\n")
	p.expect(4, "run square.py --input numbers.txt --package pandas", "build.sh --runtime python-pandas")
	p.expect(1, "run job/label.py --input numbers.txt", "ModuleNotFoundError", "--package")
	p.output("metres True\n", "run job/label.py --input numbers.txt --package job/units")
	p.write("job/run.json", `{"input": "../numbers.txt", "split": "lines=2", "stages": [{"program": "label.py", "package": ["units"]}]}`)
	p.output("metres True\nmetres True\n", "run job/run.json", "1 reused")
	// The referee does not check jobs of this kind, so the orchestrator refuses the bound on their bytecode.
	p.output("metres True\n", "run job/label.py --input numbers.txt --package job/units --kind stress", "votes alone")

	p.write("fast/_core.so", "")
	p.expect(4, "run square.py --input numbers.txt --package fast", "--package fast: fast/_core.so is native code")
	p.write("json.py", "")
	p.expect(2, "run square.py --input numbers.txt --package json.py", "has its own module json")
}

func (p project) checkCredentials() {
	p.write("app/__init__.py", "API_KEY = 'abcd1234'\n")
	p.write("app/prod.env", "PASSWORD=tiger\n")
	p.write("app/.env", "PASSWORD=tiger\n")
	p.write("exists.py", "import os, sys\nprint(*map(os.path.exists, sys.stdin.read().split()))\n")
	p.write("paths.txt", "app/prod.env app/.env\n")
	const run = "run exists.py --input paths.txt --package app"
	p.output("False False\n", run, "API_KEY in app/__init__.py", "credentials: app/prod.env", "can read: app/__init__.py")
	p.output("True False\n", run+" --credentials send")
	if r := p.expect(4, run+" --credentials refuse", "API_KEY in app/__init__.py"); strings.Contains(r.ErrOut, "abcd1234") {
		p.Errorf("the refusal shows the key: %s", r.ErrOut)
	}
	p.expect(4, "run square.py --then app/__init__.py --input numbers.txt --credentials refuse", "API_KEY")

	p.write("model/weights", strings.Repeat("x", 2<<20))
	p.write("model/prod.env", "PASSWORD=tiger\n")
	p.expect(4, "run square.py --input numbers.txt --data m=model --credentials refuse", "PASSWORD in --data m/prod.env")
}

func (p project) checkFailures() {
	p.write("mixed.txt", "1\nseven\n3\n")
	p.output("1\n9\n", "run square.py --input mixed.txt --split lines=1 --max-failures 1",
		"mixed.txt line 2 (chunk 1) failed: exit status 1", "print(int(line) ** 2)", "ValueError")
	p.write("endless.py", "while True:\n    pass\n")
	p.expect(1, "run endless.py --input numbers.txt --fuel 1e8", "out of fuel")
}

func (p project) checkOneModuleServedAll() {
	var list struct {
		Modules []struct {
			CanaryFuel uint64 `json:"canary_fuel"`
		}
	}
	p.expect(0, "module list --json").JSON(p.T, &list)
	// Without its library, the interpreter's trial would end after a few hundred units.
	if len(list.Modules) != 1 || list.Modules[0].CanaryFuel < 1e6 {
		p.Errorf("got the modules %+v, want one whose trial has run a script", list.Modules)
	}
}

func (p project) checkDataAndOutputFiles() {
	p.write("large.bin", strings.Repeat("x", 2<<20))
	p.write("sizes.py", "import os\nopen('/out/sizes', 'w').write(str([os.path.getsize('/data/' + f) for f in 'ab']))\n")
	p.expect(0, "run sizes.py --input numbers.txt --data a=large.bin --data b=numbers.txt --output-files -o out")
	got, err := os.ReadFile("out/0/sizes")
	if want := fmt.Sprintf("[%d, 8]", 2<<20); string(got) != want {
		p.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func (p project) checkSweep() {
	p.write("solve.py", "import sys\nprint(sum(map(int, open(sys.argv[1]))) * int(sys.argv[2]))\n"+
		"print('not converged', file=sys.stderr)\nopen('log', 'w').write('done')\n")
	p.expect(0, "run solve.py --param in=numbers.txt --path in --param k=-1,2 --keep-stderr --output-files -o solved -- {in} {k}")
	table, err := os.ReadFile("solved/results.csv")
	if string(table) != "in,k,status,output,stderr,directory\nnumbers.txt,-1,ok,-10,not converged,0\nnumbers.txt,2,ok,20,not converged,1\n" {
		p.Errorf("got the table %q, %v", table, err)
	}
	if names, _ := filepath.Glob("solved/1/*"); strings.Join(names, " ") != "solved/1/log solved/1/stderr solved/1/stdout" {
		p.Errorf("got the files %q", names)
	}
}
