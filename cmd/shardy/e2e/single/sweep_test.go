package single

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// A sweepUser types commands into a shell, in a directory that has solver.wasm.
type sweepUser struct {
	*site.Site
	dir string
}

func newSweepUser(t *testing.T, s *site.Site) sweepUser {
	soaktest.Need(t, soaktest.WASICompiler())
	u := sweepUser{Site: s, dir: t.TempDir()}
	source, err := filepath.Abs("testdata/solver.c")
	s.Must(err)
	u.shell(0, "clang-19 --target=wasm32-wasi --sysroot=/usr -O2 -s -o solver.wasm "+safetext.QuoteShell(source), "")
	return u
}

// shell checks a command's exit code, its output and parts of its messages, and returns the messages.
func (u sweepUser) shell(code int, command, output string, messages ...string) string {
	u.Helper()
	c := exec.CommandContext(u.Context(), "sh", "-ec", `shardy() { "$BINARY" --timeout 5m "$@"; }; `+command)
	c.Env = append(os.Environ(), "BINARY="+site.Binary, "SHARDY_ADDRESS="+u.URL(), "HOME="+u.LogDir, "XDG_CONFIG_HOME=")
	c.Dir = u.dir
	var stderr strings.Builder
	c.Stderr = &stderr
	got, err := c.Output()
	if c.ProcessState.ExitCode() != code || string(got) != output {
		u.Errorf("%s: %v\ngot %q, want %q\n%s", command, err, got, output, &stderr)
	}
	wantText(u.T, stderr.String(), messages...)
	return stderr.String()
}

// advice returns the command that follows a phrase in the messages.
func advice(messages, phrase string) string {
	_, rest, _ := strings.Cut(messages, phrase+": ")
	command, _, _ := strings.Cut(rest, "\n")
	return command
}

const solve = "shardy run solver.wasm "

func TestSweep(t *testing.T) {
	u := newSweepUser(t, site.Open(t, site.QuickPolicy()))
	u.StartWorkers(2, "--memory", "256")
	u.checkParameters()
	u.checkFiles()
	u.checkFailures()
	u.checkRefusals()
	u.checkOwnFiles()
	u.checkProgressIsKept()
	u.Stop()
	u.CheckLog()
}

func (u sweepUser) checkParameters() {
	u.shell(0, solve+`--param 'a=-1,=$x y' --param b=1..2 --env 'E={b}' -- {a} env E`,
		"a,b,status,output\n-1,1,ok,-11\n-1,2,ok,-12\n'=$x y,1,ok,'=$x y1\n'=$x y,2,ok,'=$x y2\n")
	u.MustRun("pipeline", "list") // It waits for the read model, in which verdicts are looked up.
	u.shell(0, solve+`--param b=0..2 --param a=-1 --env 'E={b}' -- {a} env E`,
		"b,a,status,output\n0,-1,ok,-10\n1,-1,ok,-11\n2,-1,ok,-12\n", "2 reused")
	u.shell(0, solve+`--param a=1 --keep-stderr --parse json --format jsonl -- '{"x": {a}}' warn 'not converged'`,
		`{"a":1,"status":"ok","x":1,"stderr":"not converged"}`+"\n")
	u.shell(0, advice(u.shell(0, solve+"--param a=x --detach -- {a} >id", ""), "to write the table"), "a,status,output\nx,ok,x\n")
	u.shell(0, solve+"--dry-run --param 'a=1,x y' -- {a}", "2 tasks\nsolver.wasm 1  # a=1\nsolver.wasm 'x y'  # a='x y'\n")
	u.shell(0, solve+"-- single {{run}}", "single{run}")
}

func (u sweepUser) checkFiles() {
	u.shell(0, `mkdir -p study/data in; printf A >study/a; printf B >study/data/b; printf C >in/c; printf '<{m}>' >study/t
		printf 'm\na\ndata/b\n' >study/cases.csv`, "")
	u.shell(0, solve+"--params study/cases.csv --path m --template ini=study/t -- cat {m} cat ini",
		"m,status,output\na,ok,A<a>\ndata/b,ok,B<task-files/m/b>\n")
	u.shell(0, solve+"--input in --split files --data ref=study/a -o each -- cat ref cat {file}; cat each/c", "AC")
	u.shell(0, "shardy run --input in --split files --arg {file} -o each -- solver.wasm; cat each/c", "{file}")
	u.shell(0, solve+"--input in --split files --param k=1 --chunk-env -- cat /dev/stdin {k} env SHARDY_FILE", "file,k,status,output\nc,1,ok,C1c\n")
	u.shell(0, "for a in x,y,z z,x; do "+solve+"--param a=$a --output-files -o t.csv -- save {a}; done; cat t.csv t-files/*/*",
		"a,status,output,directory\nz,ok,,t-files/0\nx,ok,,t-files/1\nzx")
	u.shell(2, solve+"--param a=1 --data x=t-files/1/saved --output-files -o t.csv", "", "would overwrite")
	u.shell(2, solve+"--param a=1 --output-files -o t.jsonl", "", "belong to the table t.csv")
	u.shell(0, "test -s t.csv; cat t-files/*/*", "zx")
	// Another run has created the directory's marker, but has not yet written to it.
	u.shell(0, ": >t-files/.shardy-table; "+solve+"--param a=y --output-files -o t.csv -- save {a}; cat t-files/*/*", "y")
	// A failure in the first stage changes the numbers of the later chunks.
	u.shell(0, `echo '{"param": {"m": [0.10, "/dev/stdin"]}, "stdin-template": "t", "max-failures": 1, "time-limit": "1s", "stages": [
		{"program": "../solver.wasm", "--": ["cat", "{m}"]}, {"program": "../solver.wasm", "args": ["{m}", "cat", "/dev/stdin"]}]}' >study/p.json
		shardy run study/p.json --fuel 1e9`, "m,status,output\n0.10,failed: exit status 3,\n/dev/stdin,ok,{m}</dev/stdin>\n")
}

func (u sweepUser) checkFailures() {
	failed := u.shell(1, solve+"--param m=in/c,/dev/null -- cat {m}", "", "m=in/c (chunk 0) failed: exit status 3", "--path m")
	u.shell(0, advice(failed, "for the failed tasks"), "m,status,output\nin/c,failed: exit status 3,\n/dev/null,ok,\n")
	u.shell(1, advice(failed, "on this machine"), "", "exit status 3")
	u.AwaitPage("/pipelines/"+u.idIn(failed), "m=in/c")
	failed = u.shell(1, solve+"--param n=1,2000000 --time-limit 1ms -- spin {n}", "", "--time-limit 10ms")
	u.shell(0, advice(failed, "to compute the rest"), "n,status,output\n1,ok,\n2000000,ok,\n")
	failed = u.shell(0, solve+"--param n=1,2000001 --fuel 1e7 --max-failures 1 -o t.csv -- spin {n}", "")
	u.shell(0, advice(failed, "higher limit")+"; cat t.csv", "n,status,output\n1,ok,\n2000001,ok,\n")
	failed = u.shell(1, solve+"--param n=1,100 -- allocate {n}", "", "--memory 256")
	u.shell(0, advice(failed, "to compute the rest"), "n,status,output\n1,ok,\n100,ok,\n")
	u.shell(1, solve+"--param a=x --max-failures 1 -- cat {a}", "a,status,output\nx,failed: exit status 3,\n")
	u.shell(1, solve+"--param a=x --parse json -- {a}", "a,status,output\nx,unparsed: it is not a sequence of JSON objects,x\n", "a=x")
}

func (u sweepUser) checkRefusals() {
	for flags, message := range map[string]string{
		"--param a=1 -- {b}":                "unknown placeholder {b}",
		"-- {b}":                            "unknown placeholder {b}",
		"--param a=1 2":                     `unexpected argument "2"`,
		"--param a=1..1e6 --param b=1..1e6": "1000000000000 combinations",
		"--param m=1 --data d=in --template d/c=study/t -- cat /data/d/c": "cannot change",
		"--param status=1":                            "rename the parameter",
		"--param m=none --path m":                     "none: no such file",
		"--params study/cases.csv -o study/cases.csv": "would overwrite",
		"--param a=1 --split lines":                   "cannot cut",
		"--param a=1 --output-files":                  "specify a directory",
		"--time-limit 1m --fuel 1":                    "the same limit",
		"--time-limit 10":                             "with a unit",
	} {
		u.shell(2, solve+flags, "", message)
	}
}

func TestCorrectionsReachTheTable(t *testing.T) {
	u := newSweepUser(t, site.Open(t, withoutQuarantine()))
	u.StartWorkers(2, "--dishonest", "collude")
	u.shell(0, solve+"--param a=1..3 --keep-stderr --max-wrong-per-million 1 -- {a}",
		"a,status,output,stderr\n1,ok,1,\n2,ok,2,\n3,ok,3,\n", "replaced")
}
