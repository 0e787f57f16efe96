package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, sandbox.Argument) {
		main()
	}
	m.Run()
}

// privateHome gives the test an empty home as its working directory, and a service manager that accepts everything.
func privateHome(t *testing.T) string {
	home := t.TempDir()
	for _, name := range []string{"HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME", "PATH"} {
		t.Setenv(name, home)
	}
	t.Chdir(home)
	writeFile(t, "systemctl", "#!/bin/sh\n")
	return home
}

func writeFile(t *testing.T, name, text string) {
	_ = os.MkdirAll(filepath.Dir(name), 0o700) // The next step reports a failure.
	if err := os.WriteFile(name, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, args string, code int, want string) (stdout string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var out, errOut strings.Builder
	got := run(ctx, strings.Fields(args), &out, &errOut)
	if got != code || !strings.Contains(out.String()+errOut.String(), want) {
		t.Fatalf("%s: exit code %d with %q and %q, want %d and %q", args, got, &out, &errOut, code, want)
	}
	return out.String()
}

func startWorker(t *testing.T, args string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if code := run(ctx, strings.Fields(args+" --on-battery --mflops 300"), io.Discard, t.Output()); code != 0 {
			t.Errorf("%s: exit code %d", args, code)
		}
	}()
	stop = func() {
		cancel()
		<-done
	}
	t.Cleanup(stop)
	return stop
}

func awaitOperators(t *testing.T, want ...string) limits.Report {
	t.Helper()
	slices.Sort(want)
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		var out strings.Builder
		run(t.Context(), []string{"status", "--json"}, &out, io.Discard)
		var report limits.Report
		err := json.Unmarshal([]byte(out.String()), &report)
		var got []string
		for _, o := range report.Operators {
			got = append(got, o.Server)
		}
		slices.Sort(got)
		if err == nil && slices.Equal(got, want) {
			return report
		}
	}
	t.Fatalf("the worker never served %q: %s", want, expect(t, "status", 0, ""))
	return limits.Report{}
}

func TestSecondCommandAddsItsOperatorToTheRunningWorker(t *testing.T) {
	soaktest.SkipShort(t)
	privateHome(t)
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	a := server.URL + "/a"
	b := server.URL + "/b"
	writeFile(t, "shardy/worker.settings.json", "\ufeff{\"cpu-share\": 70}")
	stop := startWorker(t, "--sandboxes 1 --server "+a)
	awaitOperators(t, a)
	expect(t, "--server "+a, 1, "already running")
	expect(t, "--min-price 5 --sandboxes 2 --server "+b, 2, "--min-price, --sandboxes")
	expect(t, "--key-file other.key --state-dir shardy/worker.state --server "+b, 1, "its own --state-dir")
	expect(t, "--sandboxes 1 --display-name Ann --server "+b, 0, "Added "+b)
	awaitOperators(t, a, b)
	expect(t, "service install", 0, "for "+a+" and "+b+".") // A start without flags serves both.
	expect(t, "service uninstall", 0, "Removed")
	expect(t, "leave "+a, 0, "Left")
	awaitOperators(t, b)
	expect(t, "leave "+a, 3, "do not name")
	stop()

	stop = startWorker(t, "")
	if s := awaitOperators(t, b).Settings; s.DisplayName != "Ann" || s.CPUShare != 70 {
		t.Errorf("the settings are %+v", s)
	}
	stop()
	expect(t, "leave --json "+b, 0, `{"left":`)
	startWorker(t, "")
	awaitOperators(t)
	expect(t, "--server "+a, 0, "Added "+a)
	awaitOperators(t, a)
}

func TestJoiningReportsAnAddressThatDoesNotWork(t *testing.T) {
	privateHome(t)
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	a := server.URL + "/a"
	page := server.URL + "/join"
	startWorker(t, "--server "+a)
	awaitOperators(t, a)
	expect(t, "--server "+page, 0, "cannot connect to "+page+": refused with HTTP status 404")
	expect(t, "--display-name Ann", 1, "worker.settings.json")
}

func TestLeaveAcceptsOtherSpellingsOfAnAddress(t *testing.T) {
	privateHome(t)
	for address, code := range map[string]int{
		"a.example": 0, "https://A.example:443/": 0, "http://a.example": 3, "https://a.example:80": 3, "a.example/b": 3,
	} {
		writeFile(t, "shardy/worker.settings.json", `{"operators": ["https://a.example"]}`)
		expect(t, "leave "+address, code, "")
		text, err := os.ReadFile("shardy/worker.settings.json")
		if err != nil || strings.Contains(string(text), "a.example") != (code != 0) {
			t.Errorf("after leave %s: %s, %v", address, text, err)
		}
	}
}

func TestServiceKeepsItsOperatorsUntilTheyAreLeft(t *testing.T) {
	home := privateHome(t)
	const unit = "systemd/user/shardy-worker.service"
	writeFile(t, unit, fmt.Sprintf(`[Service]
ExecStart=":/old/shardy-worker" "--server" "https://a.example" "--nice" "7" "--key-file" "my.key"
WorkingDirectory=%s/systemd/
Environment="NO_PROXY=kept"
`, home))
	wantUnit := func(has, lacks string) {
		t.Helper()
		text, err := os.ReadFile(unit)
		if err != nil || !strings.Contains(string(text), has) || strings.Contains(string(text), lacks) {
			t.Fatalf("got %s, %v; want %q without %q", text, err, has, lacks)
		}
	}
	for range 2 {
		expect(t, "service install --server https://b.example", 0, "for https://a.example and https://b.example.")
		wantUnit(`"--nice" "7"`, "/old/")
	}
	expect(t, "service install --server https://c.example --nice 3", 2, "--nice")
	expect(t, "leave https://a.example --key-file other.key", 3, "do not name")
	expect(t, "leave https://a.example", 0, "Left")
	wantUnit("--nice=7", "a.example")
	wantUnit("NO_PROXY=kept", "b.example")
	expect(t, "service install --key-file systemd/my.key --nice 3", 0, "for https://b.example.")
	expect(t, "service uninstall", 0, filepath.Join(home, "shardy", "modules"))

	expect(t, "service install --server https://a.example --nice 7", 0, "for https://a.example.")
	expect(t, "service install --server https://a.example", 0, "for https://a.example.")
	wantUnit("a.example", "--nice")
	expect(t, "service install --gpu lib.so", 2, "name it with --server") // The operator is still among the flags.
	expect(t, "service install --nice 3", 0, "for https://a.example.")
	expect(t, "service install --gpu lib.so", 2, "name it with --server")
	writeFile(t, "other.json", "{}")
	expect(t, "service install --settings-file other.json", 0, "for https://a.example.")
}

func TestJoiningDoesNotBreakAServiceWithAnImpliedServer(t *testing.T) {
	privateHome(t)
	expect(t, "service install --gpu lib.so", 0, "Installed")
	expect(t, "service install --server https://b.example", 2, "without --server")
}

func TestOperatorIsNotStoredWithoutItsInvitation(t *testing.T) {
	privateHome(t)
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	a := server.URL + "/a"
	b := server.URL + "/b"
	startWorker(t, "--server "+a+" --invitation "+pool.FormatInvitation("office", [pool.SecretSize]byte{1}))
	awaitOperators(t, a)
	expect(t, "--server "+b, 0, a+" is not stored")
	if stored := awaitOperators(t, a, b).Settings.Operators; !slices.Equal(stored, []string{b}) {
		t.Errorf("the settings name %q", stored)
	}
}

func awaitCode(t *testing.T, args string, code int) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if run(t.Context(), strings.Fields(args), io.Discard, io.Discard) == code {
			return
		}
	}
	t.Fatalf("%s never had exit code %d", args, code)
}

func TestPauseCoversAllWorkersWithTheSameSettings(t *testing.T) {
	soaktest.SkipShort(t)
	for name, file := range map[string]string{
		"after a kill":      "shardy/worker.settings.json.workers/killed.json",
		"unwritable roster": "shardy/worker.settings.json.workers",
	} {
		t.Run(name, func(t *testing.T) {
			privateHome(t)
			server := httptest.NewServer(http.NotFoundHandler())
			defer server.Close()
			common := " --server " + server.URL
			writeFile(t, file, `{"PID": 1}`)
			writeFile(t, "shardy/worker.settings.json", "{}")
			startWorker(t, common)
			awaitCode(t, "status", 0)
			startWorker(t, "--state-dir second"+common)
			startWorker(t, "--key-file third.key --settings-file shardy/worker.settings.json"+common)
			startWorker(t, "--key-file apart.key"+common)
			wantState := func(state string, dirs ...string) {
				t.Helper()
				for _, dir := range dirs {
					awaitCode(t, "status --state-dir "+dir, 0)
					expect(t, "status --json --state-dir "+dir, 0, `"state":"`+state)
				}
			}
			wantState("connecting", "second", "third.state", "apart.state")
			expect(t, "pause", 0, "third.state")
			wantState("paused", "shardy/worker.state", "second", "third.state")
			wantState("connecting", "apart.state")
			expect(t, "resume --key-file third.key", 0, "second")
			wantState("connecting", "shardy/worker.state", "second", "third.state")

			stop := startWorker(t, "--state-dir none"+common)
			awaitCode(t, "pause", cmdline.ExitUnavailable)
			expect(t, "pause", cmdline.ExitUnavailable, "no state directory")
			expect(t, "resume", 0, "")
			stop()
			expect(t, "pause", 0, "paused")
		})
	}
}

func TestOnlyLaunchdSeesABanAsSuccess(t *testing.T) {
	for job, want := range map[string]int{"0": cmdline.ExitRefused, "network.shardy.worker": cmdline.ExitOK} {
		t.Setenv("XPC_SERVICE_NAME", job)
		ban := report(io.Discard, &cmdline.ExitError{Code: cmdline.ExitRefused, Err: io.EOF})
		usage := report(io.Discard, cmdline.Usage(io.EOF))
		if ban != want || usage == cmdline.ExitOK {
			t.Errorf("job %s: code %d for a ban, and %d for wrong flags", job, ban, usage)
		}
	}
}

func TestCreatedAddressIsAPayoutSetting(t *testing.T) {
	privateHome(t)
	expect(t, "address savings.key", 3, "--create")
	address := strings.TrimSpace(expect(t, "address savings.key --create", 0, "Keep a copy"))
	expect(t, "address savings.key --create", 0, address)
	for settings, want := range map[string]string{
		`"payout": "` + address + `0"`: "checksum",
		`"operators": "a"`:             "want a list",
		`"operators": ["a,share=0"]`:   "1 to 1000",
		`"operators": ["a", "b,a"]`:    "same address",
		`"display-name": "two\nlines"`: "display-name",
		`"memory": 0`:                  "1 to 4096",
	} {
		writeFile(t, "shardy/worker.settings.json", "{"+settings+"}")
		expect(t, "service install", 2, want)
	}
	writeFile(t, "shardy/worker.settings.json", `{"payout": "`+address+`"}`)
	expect(t, "service install", 0, "Installed")
}

func TestLeaveForgetsTheOperatorsKey(t *testing.T) {
	privateHome(t)
	const file = "shardy/worker.state/operator-keys"
	kept := strings.Repeat("b", 64) + " https://b.example\n"
	writeFile(t, "shardy/worker.settings.json", `{"operators": ["https://a.example", "https://b.example"]}`)
	writeFile(t, file, strings.Repeat("a", 64)+" https://a.example\n"+kept)
	expect(t, "leave a.example", 0, "Left")
	if text, err := os.ReadFile(file); string(text) != kept {
		t.Errorf("the keys are %q, %v", text, err)
	}
}
