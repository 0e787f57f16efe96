package main

import (
	"context"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var runnable = regexp.MustCompile("(?s)<!-- run -->\n```sh\n(.*?)```")

// wantOutput lists, for each page, strings that its snippets print when they succeed.
var wantOutput = map[string][]string{
	"README.md": {"\napache "},

	"docs/tutorials/function.md": {"the longest sequence has 261 steps", "21.1 km\n42.2 km"},
	"docs/tutorials/model.md":    {"200 samples computed and verified", "0001-ankle-boot.png,ankle boot,45450"},
	"docs/tutorials/sweep.md": {
		"60 tasks", "0.15,1,ok,5771,679,292\n0.15,2,ok,6154,725,335", "60 reused", ",no outbreak\n-1,5000,failed: exit status 2",
	},
	"docs/tutorials/program.md": {
		"2\n3\n5\n7\n", "1229 primes.txt", "connected", `"seven" is not a number`, "exit code 1",
		" reused, ", "1230 primes.txt",
	},

	"docs/how-to/audit.md":        {"664,579 primes", "sound: no faults found", "verdict:   clean", "matches"},
	"docs/how-to/verify.md":       {"computed 20 of 60 chunks at random, 0 wrong", "results.csv differs", "exit code 1"},
	"docs/how-to/backup.md":       {"restored:", "verdict:   clean"},
	"docs/how-to/cluster.md":      {"664,579 primes", "late writes:"},
	"docs/how-to/dead-letters.md": {"out of fuel at the limit of 10000000", "1000 walks match", ": replaced by "},
	"docs/how-to/history.md":      {"kept for at least 7 days"},
	"docs/how-to/deletion.md":     {"1 pipeline, 1 job", "the content was deleted at ", "exit code 4"},
	"docs/how-to/event-log.md":    {"both logs match", "ModuleAdmitted: 1", "verdict:   clean"},
	"docs/how-to/ledger.md":       {"against genesis", "verdict:       good"},
	"docs/how-to/long-tasks.md":   {"2298025 559\n"},
	"docs/how-to/pools.md":        {"664,579 primes", "office"},
	"docs/how-to/tenants.md":      {"0 B of 20.0 GiB", "1000 (default)", "tenant,from,to,"},
	"docs/how-to/tokens.md":       {"ci: revoked"},

	"docs/reference/api.md": {"serverKey", "apple 2\npear 1"},
	"docs/reference/input.md": {
		"2026/broken.png (chunk 1) failed: exit status 1", "| cannot decode the image",
		"\nthumbnails/2025/first.png thumbnails/2026/second.png\n",
	},
	"docs/reference/kernels.md":         {"cost:", "       6542", "     163712"},
	"docs/reference/modules.md":         {"784 bytes"},
	"docs/reference/pipelines.md":       {"the most frequent word: the ", " reused, ", "\naardvark "},
	"docs/reference/worker-protocol.md": {"admitted: tier", "2 agree, 0 contradicted"},
}

// slowPages start several servers or compute for a long time, so their snippets run only in soak runs.
var slowPages = map[string]bool{
	"docs/how-to/cluster.md": true, "docs/how-to/ledger.md": true, "docs/how-to/long-tasks.md": true, "docs/how-to/pools.md": true,
}

// TestDocs runs the shell snippets of the README and the manual. The snippets of a page run in
// order in one shell, as a reader would run them from the repository root, except that the ports
// are replaced and the binary is built only once.
func TestDocs(t *testing.T) {
	soaktest.SkipRace(t)
	if testing.Short() {
		t.Skip("starts processes")
	}
	soaktest.Need(t, soaktest.Programs("bash", "python3", "curl"))
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	if _, err := site.Build(bin); err != nil {
		t.Fatal(err)
	}
	pages, err := fs.Glob(os.DirFS(root), "docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	ran := 0
	for _, page := range append(pages, "README.md") {
		blocks := snippets(t, root, page)
		if len(blocks) == 0 {
			continue
		}
		ran++
		t.Run(page, func(t *testing.T) {
			if slowPages[page] {
				soaktest.Only(t)
			}
			t.Parallel()
			runPage(t, root, bin, page, blocks)
		})
	}
	if ran != len(wantOutput) {
		t.Errorf("%d pages have runnable snippets, want %d; update wantOutput", ran, len(wantOutput))
	}
}

func snippets(t *testing.T, root, page string) (blocks []string) {
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range runnable.FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

func runPage(t *testing.T, root, bin, page string, blocks []string) {
	script := new(strings.Builder)
	script.WriteString("set -euo pipefail -m\ntrap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT\n")
	runtime := os.Getenv("PYTHON_RUNTIME") // the directory that cmd/python-runtime/build.sh has written
	if page == "docs/tutorials/function.md" {
		soaktest.NeedExtra(t, soaktest.Variable("PYTHON_RUNTIME"))
	}
	for _, b := range blocks {
		if strings.Contains(b, "build.sh") {
			soaktest.Need(t, soaktest.Programs("clang-19", "wasm-ld-19"))
		}
		if strings.Contains(b, "secrets.sh") {
			soaktest.Need(t, soaktest.Programs("openssl"))
		}
		if strings.Contains(b, "npm install") || strings.Contains(b, "shardy c++") {
			soaktest.NeedDownloads(t)
		}
		for line := range strings.Lines(b) {
			if line != "go install ./cmd/shardy\n" {
				script.WriteString(line)
			}
		}
	}
	dir := t.TempDir()
	for _, name := range []string{"cmd", "docs", "gateway", "LICENSE"} {
		if err := os.Symlink(filepath.Join(root, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	// Allow a slow machine all the time there is, but stop early enough to print the output of a
	// hung script.
	if end, ok := t.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, end.Add(-20*time.Second))
		defer cancel()
	}
	api := freePort(t)
	ports := strings.NewReplacer("7420", api, "7425", freePort(t), "7435", freePort(t), "2113", freePort(t))
	run := exec.CommandContext(ctx, "bash", "-c", ports.Replace(script.String()))
	run.Dir = dir
	run.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+dir, "SHARDY_CONTEXT=",
		"SHARDY_RUNTIMES="+filepath.Dir(runtime), "PYTHONDONTWRITEBYTECODE=1",
		"SHARDY_LISTEN=127.0.0.1:"+api, "SHARDY_ADDRESS=http://127.0.0.1:"+api)
	run.WaitDelay = 10 * time.Second
	out, err := run.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if len(wantOutput[page]) == 0 {
		t.Error("wantOutput has no entry for this page")
	}
	for _, want := range wantOutput[page] {
		if !strings.Contains(string(out), want) {
			t.Errorf("the output of the snippets does not contain %q:\n%s", want, out)
		}
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	_, port, err := net.SplitHostPort(site.FreeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	return port
}
