package tab

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	"github.com/shardy-network/orchestrator/gateway/operator"
)

// anonymousPage returns the page that a client without a token reaches from a path.
func anonymousPage(s *site.Site, path string) string {
	s.Helper()
	res, err := http.Get(s.URL() + path)
	s.Must(err)
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	s.Must(err)
	return string(page)
}

func checkPrivate(s *site.Site) {
	s.Helper()
	for path, want := range map[string]string{"/": "Log in with", "/project": "no public page"} {
		if page := anonymousPage(s, path); !strings.Contains(page, want) {
			s.Errorf("%s lacks %q:\n%s", path, want, page)
		}
	}
}

func TestProjectPage(t *testing.T) {
	soaktest.SkipShort(t)
	t.Setenv("SHARDY_TOKEN", "password")
	s := site.New(t, site.QuickPolicy(), "--operator-name", "Lab")
	tokens, err := json.Marshal([]operator.Token{{Name: "root", SHA256: operator.HashToken("password"), Role: operator.Admin}})
	s.Must(err)
	s.Flags = append(s.Flags, "--tokens", s.WriteFile("tokens.json", tokens))
	s.Start()
	checkPrivate(s)
	s.Stop()
	s.Flags = append(s.Flags, "--public")
	s.Start()

	submit := func(flags ...string) string {
		return s.RunForID(append([]string{
			"run", "../../../../actors/workload/wasm/link/testdata/echo.wasm", "--input", s.WriteFile("input", []byte("a")),
			"--detach", "--tenant", "secret",
		}, flags...)...)
	}
	s.MustRun("pool", "create", "office")
	submit()
	submit("--title", "secret of a pool", "--pool", "office")
	s.MustRun("pipeline", "cancel", submit("--title", "secret by mistake"), "--reason", "test", "--yes")
	id := submit("--title", "Comets")
	var page string
	s.Poll("the titled run is listed", func() bool {
		page = anonymousPage(s, "/")
		return strings.Contains(page, "Comets")
	})
	if strings.Contains(page, "secret") || strings.Contains(page, id) || strings.Count(page, "<progress") != 1 {
		t.Errorf("the page shows more than one title:\n%s", page)
	}

	tab := browsertest.Open(t, browsertest.Start(t), s.URL()+"/workers", site.Timeout(time.Minute))
	browsertest.Say[bool](tab, `{
		const form = document.querySelector("form.login");
		form.token.value = "password";
		form.next.value = "/";
		setTimeout(() => form.submit());
		true
	}`)
	tab.Await(`location.pathname === "/" && !!document.querySelector("a[href='/workers']")`)

	s.MustRun("policy", "require-invitation", "on", "--reason", "test", "--yes")
	checkPrivate(s)
}

// startWithRelease starts an orchestrator that offers version 999.1.0 of the worker.
func startWithRelease(t *testing.T, flags ...string) *site.Site {
	s := site.New(t, site.QuickPolicy(), flags...)
	const archive = "shardy-worker_999.1.0_linux_amd64.tar.gz"
	content := []byte("worker")
	s.WriteFile(archive, content)
	s.WriteFile("checksums.txt", fmt.Appendf(nil, "%x  %s\n", sha256.Sum256(content), archive))
	s.Flags = append(s.Flags, "--release-dir", s.LogDir)
	s.Start()
	return s
}

func TestWorkerLearnsTheOfferedRelease(t *testing.T) {
	soaktest.SkipShort(t)
	s := startWithRelease(t)
	keyFile := filepath.Join(s.LogDir, s.StartWorkers(1)[0].Name+".key")
	var status struct{ Operators []sharing.Status }
	site.Command(t, nil, "worker", "status", "--key-file", keyFile, "--json").JSON(t, &status)
	if len(status.Operators) != 1 || status.Operators[0].OfferedRelease != "v999.1.0" {
		t.Errorf("the worker's status is %+v", status)
	}
}

func TestPublicPagesFitAPhone(t *testing.T) {
	soaktest.SkipShort(t)
	word := strings.Repeat("W", 80)
	s := startWithRelease(t, "--public", "--operator-name", word, "--operator-site", "https://example.org/"+word)
	tab := join(s, browsertest.Start(t))
	awaitState(tab, "Ready")
	if browsertest.Say[bool](tab, `!!document.querySelector(".fold[open]")`) {
		t.Error("a volunteer's page shows payment, keys or receipts")
	}
	tab.Do(chromedp.EmulateViewport(360, 740))
	checkWidth := func(path string) {
		width := browsertest.Say[int](tab, `{
			for (const fold of document.querySelectorAll("details")) fold.open = true;
			document.documentElement.scrollWidth
		}`)
		if width > 360 {
			t.Errorf("%s is %d pixels wide", path, width)
		}
	}
	checkWidth("/join")
	for _, path := range []string{"/project", "/leaderboard"} {
		tab.Do(chromedp.Navigate(s.URL() + path))
		tab.Await(`!!document.querySelector(".public")`)
		checkWidth(path)
	}
}

func TestMinimumVersionStopsOldWorkersButNotTabs(t *testing.T) {
	soaktest.SkipShort(t)
	s := startWithRelease(t)
	require := func(version string) site.Result {
		p := site.QuickPolicy()
		p.MinWorkerVersion = version
		text, err := protojson.MarshalOptions{EmitUnpopulated: true}.Marshal(p)
		s.Must(err)
		return s.Shardy("policy", "set", s.WriteFile("next.json", text), "--reason", "test", "--yes")
	}
	connected := s.StartWorkers(1)[0]
	if r := require("latest"); r.Code == 0 || !strings.Contains(r.ErrOut, "such as 1.2.3") {
		t.Errorf("an invalid version gave %+v", r)
	}
	require("999.0.0")
	const reason = "requires worker version v999.0.0 or later"
	s.AwaitRefusal(connected, reason)
	s.AwaitRefusal(s.StartWorker("late", s.Addr), "download v999.1.0")
	awaitState(join(s, browsertest.Start(t)), "Ready")
	require("")
	s.AwaitAdmitted(s.StartWorker("again", s.Addr))
}
