package tab

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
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
			"run", "../../../../actors/admission/link/testdata/echo.wasm", "--input", s.WriteFile("input", []byte("a")),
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

func TestMinimumVersionStopsOldWorkersButNotTabs(t *testing.T) {
	soaktest.SkipShort(t)
	s := site.Open(t, site.QuickPolicy())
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
	s.AwaitRefusal(s.StartWorker("late", s.Addr), reason)
	awaitState(join(s, browsertest.Start(t)), "Ready")
	require("")
	s.AwaitAdmitted(s.StartWorker("again", s.Addr))
}
