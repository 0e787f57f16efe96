package cli

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/gpu"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// asShardy is the environment variable that makes the test binary run as shardy.
const asShardy = "SHARDY_TEST_AS_SHARDY"

func TestMain(m *testing.M) {
	if os.Getenv(asShardy) != "" || len(os.Args) == 2 && os.Args[1] == sandbox.Argument || len(os.Args) == 3 && os.Args[1] == gpu.Argument {
		os.Exit(Main())
	}
	os.Exit(m.Run())
}

// script runs one file of testdata/script. Its commands resemble those of Go's own script tests:
//
//	slow                   skip the script under -short
//	soak                   skip the script unless the long runs are requested
//	shardy ARGS            run shardy, which must exit with 0
//	code N shardy ARGS     run shardy, which must exit with N
//	[!] stdout REGEXP      match the last command's stdout in (?m) mode; likewise stderr
//	[!] exists A           check that A exists
//	cmp A B                check that A and B are equal
//	mode OCTAL A           check the permissions of A
//	cp A B                 copy A to B
//	spoil A B              copy A to B with its last byte changed
//	chmod OCTAL A          set the permissions of A
//	replace REGEXP TEXT A  replace all matches in A
//	stdin A                use A as the next command's stdin
//	env K=V                set a variable
//	setfirst K A           set K to the first word of A
//	setafter K WORD A      set K to the word that follows WORD in A
//	workers MODE           set how workers answer: echo, trap, exit (with a diagnosis), starve (out of fuel), hold or compute
//	mklog DIR              create an empty event log
//	mkcases DIR            create a log with jobs of every outcome, blobs and a signed tree;
//	                       set JOB to a job with a dishonest worker and SERVER to the signing key
//	servelog DIR           serve the log of a data directory; set LOG to its URL
//	putblob DIR A          store A as a blob that no event refers to
//	putbucket DIR A        the same, but in the blob directory and without a later event
//	serveledger A DIR...   serve a ledger from genesis A, with the validators' data directories;
//	                       set LEDGER to its URL
//	servemesh A DIR        run a real orchestrator as the only node of the ledger with genesis A;
//	                       set LEDGER to its URL
//	servecluster           serve a fake cluster of anna, bert and carl; set CLUSTER to its URL
//
// A and B are files, or stdout or stderr as a source. GONE is an address that refuses connections.
// Files follow the commands, each introduced by a line "-- name --".
type script struct {
	t        *testing.T
	dir      string
	env      map[string]string
	world    *operatortest.World
	in       []byte
	out, err string
}

func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/script/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			s := newScript(t)
			lines := s.unpack(string(text))
			for i, line := range lines {
				if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
					if problem := s.step(s.words(line)); problem != "" {
						t.Fatalf("%s:%d: %s\n%s\nstdout: %s\nstderr: %s", file, i+1, line, problem, s.out, s.err)
					}
				}
			}
		})
	}
}

// scriptConfig returns an API configuration with an admin, a viewer and a client token.
func scriptConfig() operator.Config {
	token := func(name string, role operator.Role, tenants ...string) operator.Token {
		return operator.Token{Name: name, SHA256: operator.HashToken(name), Role: role, Tenants: tenants}
	}
	return operator.Config{Tokens: []operator.Token{
		token("root", operator.Admin), token("eye", operator.Viewer), token("alice", operator.Client, "alice"),
	}}
}

// newScript starts an orchestrator and changes to a new directory that contains the test modules.
func newScript(t *testing.T) *script {
	s := newParallelScript(t)
	t.Chdir(s.dir)
	return s
}

// newParallelScript is like newScript but does not change the working directory, so that the test
// can run in parallel. Its commands must name files through [script.path].
func newParallelScript(t *testing.T) *script {
	w := operatortest.Start(t, scriptConfig())
	w.Register(t, operatortest.Key(0))
	s := &script{t: t, dir: t.TempDir(), world: w}
	s.env = map[string]string{
		"SHARDY_ADDRESS": w.URL, "SHARDY_TOKEN": "root", "XDG_CONFIG_HOME": s.path("config"),
		"KEY": hex.EncodeToString(operatortest.Key(0)), "OTHER": strings.Repeat("5e", 32), "GONE": deadAddress(t),
	}
	programs := map[string]string{"program.wasm": "echo", "listen.wasm": "listen"}
	for name, file := range programs {
		b, err := os.ReadFile("../../../actors/workload/wasm/link/testdata/" + file + ".wasm")
		if err != nil {
			t.Fatal(err)
		}
		s.write(name, b)
	}
	s.write("echo.wasm", operatortest.EchoModule)
	return s
}

func (s *script) path(name string) string { return filepath.Join(s.dir, name) }

func (s *script) write(name string, data []byte) {
	s.t.Helper()
	if err := os.MkdirAll(filepath.Dir(s.path(name)), 0o700); err != nil {
		s.t.Fatal(err)
	}
	if err := os.WriteFile(s.path(name), data, 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *script) read(name string) string {
	s.t.Helper()
	switch name {
	case "stdout":
		return s.out
	case "stderr":
		return s.err
	}
	data, err := os.ReadFile(s.path(name))
	if err != nil {
		s.t.Fatal(err)
	}
	return string(data)
}

var fileMark = regexp.MustCompile(`(?m)^-- (\S+) --\n`)

// unpack writes the files of a txtar archive and returns the lines of its script.
func (s *script) unpack(text string) []string {
	marks := fileMark.FindAllStringSubmatchIndex(text, -1)
	end := len(text)
	for _, m := range slices.Backward(marks) {
		s.write(text[m[2]:m[3]], []byte(text[m[1]:end]))
		end = m[0]
	}
	return strings.Split(text[:end], "\n")
}

// words expands variables, even in quotes, and splits a line at spaces outside single quotes.
func (s *script) words(line string) []string {
	line = os.Expand(line, func(k string) string {
		if v, ok := s.env[k]; ok {
			return v
		}
		return "$" + k // Keep the $ of a regular expression.
	})
	var words []string
	for i, part := range strings.Split(line, "'") {
		if i%2 == 1 {
			words = append(words, part)
		} else {
			words = append(words, strings.Fields(part)...)
		}
	}
	return words
}

func (s *script) shardy(args []string) int {
	var out, err bytes.Buffer
	code := run(context.Background(), args, bytes.NewReader(s.in), &out, &err, func(k string) string { return s.env[k] })
	s.out, s.err, s.in = out.String(), err.String(), nil
	return code
}

// step executes one line. It returns a description of the failure, or "" on success.
func (s *script) step(w []string) string {
	not := w[0] == "!"
	if not {
		w = w[1:]
	}
	switch w[0] {
	case "shardy":
		if got := s.shardy(w[1:]); got != 0 {
			return "exit code " + strconv.Itoa(got)
		}
	case "code":
		if got := strconv.Itoa(s.shardy(w[3:])); got != w[1] {
			return "exit code " + got
		}
	case "stdout", "stderr":
		text := s.out
		if w[0] == "stderr" {
			text = s.err
		}
		if regexp.MustCompile("(?m)"+strings.Join(w[1:], " ")).MatchString(text) == not {
			return "the output does not match as expected"
		}
	case "cmp":
		if a, b := s.read(w[1]), s.read(w[2]); a != b {
			return "they differ: " + strconv.Quote(a) + " and " + strconv.Quote(b)
		}
	case "exists":
		if _, err := os.Stat(s.path(w[1])); (err == nil) == not {
			return "the file is unexpectedly present or missing"
		}
	default:
		return s.prepare(w)
	}
	return ""
}

// prepare executes the remaining commands, most of which set up state.
func (s *script) prepare(w []string) string {
	var err error
	switch w[0] {
	case "soak":
		soaktest.Only(s.t)
	case "slow":
		soaktest.SkipShort(s.t)
	case "cp":
		s.write(w[2], []byte(s.read(w[1])))
	case "replace":
		s.write(w[3], regexp.MustCompile(w[1]).ReplaceAll([]byte(s.read(w[3])), []byte(w[2])))
	case "stdin":
		s.in = []byte(s.read(w[1]))
	case "env":
		k, v, _ := strings.Cut(w[1], "=")
		s.env[k] = v
	case "setfirst":
		s.env[w[1]] = firstWord(s.read(w[2]))
	case "setafter":
		_, rest, _ := strings.Cut(s.read(w[3]), w[2])
		rest, _, _ = strings.Cut(rest, `"`)
		s.env[w[1]] = firstWord(rest)
	case "workers":
		answers := map[string]operatortest.Answer{
			"echo": operatortest.Echo, "trap": operatortest.Trap, "hold": operatortest.Hold, "starve": returnOutOfFuel, "compute": computeInSandbox(s.t),
			"exit": returnExitStatus,
		}
		s.world.Release(answers[w[1]])
	case "mklog":
		var log *pebblelog.Log
		if log, err = pebblelog.Open(logcmd.LogDir(s.path(w[1])), pebblelog.Options{}); err == nil {
			err = log.Close()
		}
	case "mkcases":
		s.env["JOB"], s.env["SERVER"] = mkCases(s.t, s.path(w[1])), core.Hex(casesKey().Public().(ed25519.PublicKey))
	case "servelog":
		s.env["LOG"] = serveLog(s.t, s.path(w[1]))
	case "serveledger":
		var keys []ed25519.PrivateKey
		for _, dir := range w[2:] {
			key, err := core.LoadSigner(s.path(dir))
			if err != nil {
				return err.Error()
			}
			keys = append(keys, key)
		}
		s.env["LEDGER"] = serveLedger(s.t, []byte(s.read(w[1])), keys...).url
	case "servemesh":
		s.env["LEDGER"] = serveMesh(s.t, []byte(s.read(w[1])), s.path(w[2]))
	case "servecluster":
		s.env["CLUSTER"] = serveCluster(s.t)
	case "spoil":
		data := []byte(s.read(w[1]))
		data[len(data)-1] ^= 1
		s.write(w[2], data)
	case "putbucket":
		err = putInBucket(s.path(w[1]), []byte(s.read(w[2])))
	case "putblob":
		err = putBlob(s.path(w[1]), []byte(s.read(w[2])))
	case "mode", "chmod":
		var want uint64
		if want, err = strconv.ParseUint(w[1], 8, 32); err != nil {
			break
		}
		if w[0] == "chmod" {
			err = os.Chmod(s.path(w[2]), os.FileMode(want))
			break
		}
		var info os.FileInfo
		if info, err = os.Stat(s.path(w[2])); err == nil && info.Mode().Perm() != os.FileMode(want) {
			err = errors.New("mode is " + info.Mode().String())
		}
	default:
		return "unknown command " + w[0]
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// returnOutOfFuel answers a task with an out-of-fuel result.
func returnOutOfFuel(w *operatortest.World, t actors.Task) {
	w.Return(t, eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL, nil)
}

// computeInSandbox returns an Answer that runs each task's module on its input.
func computeInSandbox(t *testing.T) operatortest.Answer {
	cache := soaktest.CodeCache(t)
	var mu sync.Mutex
	var box *sandbox.Sandbox // The compile timeout is long because the race detector slows compilation many times over.
	return func(w *operatortest.World, task actors.Task) {
		mu.Lock()
		defer mu.Unlock()
		var err error
		if box == nil {
			if box, err = sandbox.New(sandbox.Config{CompileTimeout: 2 * time.Minute, CacheDir: cache}); err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { _ = box.Close() }) // A failure to close does not affect the test.
		}
		module, input := [32]byte(task.Spec.Module), [32]byte(task.Spec.Input.Sha256)
		code, err := w.Blobs.Get(t.Context(), module, 1<<24)
		if err == nil {
			err = box.Load(t.Context(), module, code)
		}
		var data []byte
		if err == nil {
			data, err = w.Blobs.Get(t.Context(), input, 1<<24)
		}
		var res sandbox.Result
		if err == nil {
			res, err = box.Run(t.Context(), sandbox.Task{Module: module, Input: data, FuelLimit: task.Spec.FuelLimit})
		}
		if err == nil && res.Status == sandbox.Trap && res.Errors != "" { // The program has reported bad input.
			returnTrap(w, task, &eventv1.Diagnosis{Cause: res.Detail, Stderr: res.Errors})
			return
		}
		if err != nil || res.Status != sandbox.OK {
			t.Errorf("%s: %v, %v", task.Job, res.Status, err)
			return
		}
		ref, err := w.Blobs.Put(t.Context(), res.Output)
		if err != nil {
			t.Error(err)
			return
		}
		output := &eventv1.BlobRef{Sha256: ref.Sum[:], Size: ref.Size}
		if task.Spec.Segment != nil { // Its fuel must match its output.
			returnResult(w, task, &eventv1.ReturnResult{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: res.FuelUsed, Output: output})
			return
		}
		w.Return(task, eventv1.ResultStatus_RESULT_STATUS_OK, output)
	}
}

func firstWord(text string) string {
	if words := strings.Fields(text); len(words) > 0 {
		return words[0]
	}
	return ""
}

// putInBucket writes a blob to the blob directory of a data directory, as an orchestrator with a
// remote log does.
func putInBucket(dataDir string, data []byte) error {
	name := filepath.Join(dataDir, "blobs", blobs.Key(sha256.Sum256(data)))
	return errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, data, 0o600), os.Chtimes(name, time.Time{}, time.Now()))
}

// putBlob stores a blob in the data directory of a stopped orchestrator. It then appends an event,
// because a blob that is staged in the log becomes durable only with an append.
func putBlob(dataDir string, data []byte) error {
	log, err := logcmd.OpenLog(dataDir)
	if err != nil {
		return err
	}
	store, err := blobs.Open(context.Background(), filepath.Join(dataDir, "blobs"), blobs.Options{Log: log})
	if err != nil {
		return errors.Join(err, log.Close())
	}
	_, err = store.Put(context.Background(), data)
	if err == nil {
		_, err = log.Append(context.Background(), "shard-1", events.Any, events.Draft{
			ID: events.NewCommandID(data).Event(0), Type: events.TypeOf(&eventv1.ShardTaken{}),
		})
	}
	return errors.Join(err, store.Close(), log.Close())
}

// returnExitStatus reports a program that wrote to standard error and exited with a status.
func returnExitStatus(w *operatortest.World, t actors.Task) {
	returnTrap(w, t, &eventv1.Diagnosis{Cause: "exit status 3, after writing to /a failed: only /tmp is writable", Stderr: "bad record\n"})
}

func returnTrap(w *operatortest.World, t actors.Task, d *eventv1.Diagnosis) {
	returnResult(w, t, &eventv1.ReturnResult{Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Diagnosis: d})
}

func returnResult(w *operatortest.World, t actors.Task, r *eventv1.ReturnResult) {
	r.Token = t.Token
	r.Attestation = bytes.Repeat([]byte{1}, 64)
	w.Host.Tell(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: r}}, nil)
}

// check is like expect but takes a command line, which it splits at spaces.
func (s *script) check(line string, code int, want string) {
	s.t.Helper()
	s.expect(s.t, code, want, strings.Fields(line)...)
}

func (s *script) expectNothingSubmitted() {
	s.t.Helper()
	if s.check("pipeline list --json", core.ExitOK, ""); strings.Contains(s.out, `"id"`) {
		s.t.Errorf("work was submitted: %s", s.out)
	}
}
