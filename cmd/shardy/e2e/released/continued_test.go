package released

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// checkPrints runs a command whose arguments have no spaces, and looks for a line that matches the pattern.
func checkPrints(s *site.Site, command, pattern string) {
	s.Helper()
	r := s.MustRun(strings.Fields(command)...)
	if !regexp.MustCompile("(?m)" + pattern).MatchString(r.Out) {
		s.Errorf("shardy %s does not print %q:\n%s%s", command, pattern, r.Out, r.ErrOut)
	}
}

// The sweep prints a random number and the date, so this also detects a change in how those are derived.
func TestProvenanceFilesVerify(t *testing.T) {
	s, dir := unpack(t, "rules7")
	for _, run := range []string{"plain", "sweep"} {
		s.MustRun("verify", filepath.Join(dir, "provenance7", run, "run.json"))
	}
}

func TestLongTaskContinues(t *testing.T) {
	s, dir := unpack(t, "rules7")
	s.Dir = filepath.Join(dir, "rules7")
	s.Start()
	for _, name := range []string{"a", "b", "c", "d"} {
		s.StartWorker(name, s.Addr, "--memory", "512")
	}
	checkPrints(s, "pipeline output 3t82z80z1t2793q081ryv5r000 --follow", `^11478101756975791514$`)
	s.Stop()
	s.CheckLog()
}

func TestLedgerContinues(t *testing.T) {
	s, dir := unpack(t, "rules7")
	t.Chdir(filepath.Join(dir, "ledger7"))
	s.MustRun("ledger", "proof", "--check", "a.proof", "--genesis", "genesis")
	serve := slices.Concat([]string{"serve", "--listen", "127.0.0.1:0", "--mesh-genesis", "genesis"}, meshFlags)
	_, first := s.StartServer("n1", slices.Concat(serve, []string{"--data-dir", "n1"})...)
	for _, name := range []string{"n2", "n3", "n4"} {
		_, s.Addr = s.StartServer(name, slices.Concat(serve, []string{"--data-dir", name, "--mesh-bootstrap", "http://" + first})...)
	}
	s.MustRun("ledger", "transfer", "./a.key", "1", "--key", "./n2", "--wait", "3m")
	checkPrints(s, "ledger balance ./a.key --genesis genesis", `^balance: +1\.0098 `)
	s.MustRun("ledger", "verify", "--genesis", "genesis")
	checkPrints(s, "worker receipts --check --genesis genesis --key-file a.key --receipts-dir a.receipts", ` paid `)
}
