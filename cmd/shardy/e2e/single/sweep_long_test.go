package single

import (
	"regexp"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

var pipelineID = regexp.MustCompile(`pipeline (\w+):`)

func (u sweepUser) idIn(messages string) string {
	u.Helper()
	match := pipelineID.FindStringSubmatch(messages)
	if match == nil {
		u.Fatalf("no pipeline is named in %q", messages)
	}
	return match[1]
}

func TestSweepOutlivesItsCommand(t *testing.T) {
	u := newSweepUser(t, site.Open(t, site.QuickPolicy()))
	u.shell(0, `printf 'a,patient\n<i>,first\n-O2,second\n' >cases.csv`, "")
	const sweep = solve + "--params cases.csv --local-column patient --keep-stderr "
	id := u.idIn(u.shell(0, sweep+"--detach -- {a} >id", ""))
	u.shell(0, "sed -i s/second/corrected/ cases.csv; "+sweep+"--detach -- {a}", id+"\n", "already running")
	for _, other := range []string{"--no-reuse -- {a}", "--tenant other -- {a}", "-- {a} more"} {
		u.shell(0, "test $("+sweep+"--detach "+other+") != "+id, "")
	}
	const unfinished = "a,status,output,stderr\n<i>,unfinished,,\n'-O2,unfinished,,\n"
	u.shell(0, "cd /; shardy pipeline table "+id, unfinished, "2 of 2 tasks unfinished")
	page := "/pipelines/" + id
	u.AwaitPage(page+"/table/csv", unfinished)
	if text := u.AwaitPage(page, "no worker is connected"); strings.Contains(text, "stage 0") || !strings.Contains(text, page+"/table") {
		t.Errorf("the page counts stages from 0, or lacks its table: %s", text)
	}

	u.StartWorkers(2)
	u.shell(0, "shardy pipeline table --follow --plain-cells "+id, "a,status,output,stderr\n<i>,ok,<i>,\n-O2,ok,-O2,\n")
	u.AwaitPage(page+"/table/jsonl", `{"a":"-O2","status":"ok","output":"-O2","stderr":""}`)
	u.AwaitPage(page+"/table", "&lt;i&gt;")
	again := u.shell(0, sweep+"--plain-cells -- {a}", "a,patient,status,output,stderr\n<i>,first,ok,<i>,\n-O2,corrected,ok,-O2,\n", "2 reused")
	if u.idIn(again) == id {
		t.Error("the command has joined a pipeline that had ended")
	}
	if failed := u.shell(1, sweep+"-- cat {a} 2>err || { grep failed: err >&2; exit 1; }", "", "a="); strings.Contains(failed, "patient") {
		t.Errorf("the orchestrator knows a local column: %s", failed)
	}
	u.shell(2, sweep+"-- {patient}", "", "the tasks need that value")
	u.shell(0, `printf 'note\na\n' >notes.csv; `+solve+"--params notes.csv --local-column note -- spin 1", "note,status,output\na,ok,\n")
	u.shell(2, solve+"--param note=a --local-column note -- spin 1", "", "names a column of --params")
	u.shell(0, solve+"--params cases.csv --dry-run -- {a} >list", "", "workers receive", "--local-column patient")

	t.Log("a failure in the first stage renumbers the chunks of the second")
	const staged = "m,status,output\nnone,failed: exit status 3,\n/dev/null,ok,\n"
	other := u.idIn(u.shell(0, solve+"--param m=none,/dev/null --then solver.wasm --max-failures 1 -- cat {m}", staged))
	u.shell(0, "shardy pipeline table "+other, staged)
	u.AwaitPage("/pipelines/"+other+"/table/csv", staged)

	u.MustRun("pipeline", "delete", id, "--yes")
	u.shell(0, "! shardy pipeline table "+id, "", "deleted")
	u.shell(0, "shardy pipeline table "+u.idIn(again)+" | wc -l", "3\n")
	u.Stop()
	u.CheckLog()
}

func TestCredentialsAreFoundInAllThatIsSent(t *testing.T) {
	u := newSweepUser(t, site.Open(t, site.QuickPolicy()))
	const key = "sk-" + "invented1234567890abcdefgh"
	u.shell(0, `mkdir case; echo 'password = tiger' >case/sim.ini; printf 'n,password\n1,tiger\n' >cases.csv
		{ seq 3000000; echo `+key+`; } >long; echo 'print(1)' >a.py
		echo '{"stages": [{"program": "solver.wasm"}, {"program": "solver.wasm", "env": {"SECRET": "tiger"}}]}' >p.json`, "")
	for flags, place := range map[string]string{
		"solver.wasm --env API_KEY=" + key:                  "API_KEY in the environment",
		"solver.wasm --param n=1 --env API_KEY=" + key:      "API_KEY in the environment",
		"a.py --dry-run --param n=1 --env API_KEY=" + key:   "API_KEY in the environment",
		"solver.wasm --param n=x,tiger -- --password {n}":   "in the arguments",
		"solver.wasm --param n=1 --template t=case/sim.ini": "in the file t",
		"solver.wasm --param n=1 --input case/sim.ini":      "standard input",
		"solver.wasm --param d=case --path d":               "in the file case/sim.ini",
		"solver.wasm --params cases.csv":                    "the parameter password",
		"solver.wasm --data d=case":                         "--data d/sim.ini",
		"solver.wasm --data d=long":                         "a large file",
		"solver.wasm --input case --split files -o out":     "the input sim.ini",
		"solver.wasm --input long --split lines":            "a key in long lines",
		"p.json":                                            "SECRET in the environment",
	} {
		if text := u.shell(4, "echo | shardy run --credentials refuse "+flags, "", place); strings.Contains(text, "tiger") {
			t.Errorf("the message has the password: %s", text)
		}
	}
	u.shell(0, "! shardy module list --json | grep original", "")
	u.shell(4, "cat long | "+solve+"--credentials refuse --split lines --detach", "", "a key in lines")
	u.shell(0, solve+"--params cases.csv --detach >id", "", "warning: solver.wasm sends")
	u.shell(0, solve+"--params cases.csv --local-column password --credentials refuse --detach >id", "")
}

func (u sweepUser) checkOwnFiles() {
	sweep := func(values string) string {
		return solve + "--param a=" + values + " --output-files -o own.csv -- save {a}; cd own-files; grep -r . * | sort"
	}
	u.shell(0, sweep("x,y,z")+"; for n in 0 1; do echo $n >$n/note; done; echo edited >2/saved", "0/saved:x\n1/saved:y\n2/saved:z\n")
	u.shell(0, sweep("w,x,z")+"; rm -r shardy-kept",
		"0/saved:w\n1/note:0\n1/saved:x\n2/saved:z\nshardy-kept/a=y/note:1\nshardy-kept/a=z/saved:edited\n", "shardy-kept/a=y")
	// An earlier release has left no records.
	u.shell(0, "rm -r own-files/.shardy-written; "+sweep("w,x"), "0/saved:w\n1/saved:x\nshardy-kept/1/note:0\nshardy-kept/2/saved:z\n")

	remarked := func(remark string) string {
		return `printf 'a,remark\nx,` + remark + `\n' >r.csv; ` + solve + "--params r.csv --local-column remark --output-files -o remarked -- save {a}; "
	}
	u.shell(0, remarked("tpyo")+"echo own >remarked/0/note; "+remarked("typo")+"cat remarked/0/note", "own\n")

	const inside = solve + "--param a=x --output-files -o inside -- save {a}; "
	u.shell(0, inside+inside+"ls inside", "0\nresults.csv\n")
	u.shell(0, "echo edited >inside/results.csv; "+inside+"grep -r edited inside", "inside/shardy-kept/results.csv:edited\n", "were moved")

	const shared = solve + "--param a=1..60 --output-files -o both.csv -- save {a}"
	u.shell(0, shared+" & "+shared+"; wait $!; ls both-files | wc -l; wc -l <both.csv", "60\n61\n")

	plain := func(text string) string {
		return solve + "--input in --split files --output-files -o plain --arg save --arg " + text + "; cd plain; grep -r . * | sort"
	}
	u.shell(0, plain("x")+"; echo own >c/note", "c/saved:x\n")
	u.shell(0, plain("x"), "c/note:own\nc/saved:x\n")
	u.shell(0, plain("y"), "c/saved:y\nshardy-kept/c/note:own\n", "were moved")
}

func (u sweepUser) checkProgressIsKept() {
	const done = "n,status,output\n5,ok,\n6,ok,\n"
	u.shell(0, solve+"--param n=5,6 --time-limit 5m -- spin {n}", done)
	u.shell(0, solve+"--param n=5,6 --time-limit 10m -o t.csv --provenance p.json -- spin {n}; shardy verify p.json >report; cat t.csv",
		done, "2 reused")

	first := u.shell(0, solve+"--param n=2,101 --max-failures 1 -o t.csv --provenance p.json -- allocate {n}", "")
	second := u.shell(0, advice(first, "higher limit")+"; cat t.csv", "n,status,output\n2,ok,\n101,ok,\n")
	u.shell(0, "shardy job list --pipeline "+u.idIn(second)+" | grep -c standard", "3\n")
	u.shell(0, "shardy verify p.json >&2", "", "--memory 256", "confirmed them all")

	failed := u.shell(1, solve+"--param m=none,/dev/null --time-limit 1h -- cat {m}", "")
	u.shell(1, solve+"--param m=none,/dev/null --time-limit 1h -- cat {m}", "", "resuming pipeline "+u.idIn(failed), "the last in stage 1")
	u.shell(0, advice(failed, "for the failed tasks"), "m,status,output\nnone,failed: exit status 3,\n/dev/null,ok,\n", u.idIn(failed))
}

func TestJoinedCommandKeepsItsOwnToleranceOfFailures(t *testing.T) {
	u := newSweepUser(t, site.Open(t, site.QuickPolicy()))
	u.shell(0, `printf 'a\ntoo long\n' >in`, "")
	commands := map[string]string{}
	for _, input := range []string{"--param m=none,/dev/null --arg cat --arg {m}", "--input in --split lines=1 --max-output 4 --arg cat --arg /dev/stdin"} {
		command := solve + input + " --time-limit 1h -o out"
		id := u.idIn(u.shell(0, command+" --detach >id", ""))
		u.MustRun("pipeline", "cancel", id, "--yes")
		u.MustRun("pipeline", "resume", id, "--max-failures", "1", "--detach")
		u.MustRun("pipeline", "cancel", id, "--yes")
		commands[id] = command
	}
	u.StartWorkers(2)
	for id, command := range commands {
		u.shell(1, command, "", "resuming pipeline "+id, "resumed with a higher --max-failures")
		u.shell(0, "test ! -e out", "")
	}
}
