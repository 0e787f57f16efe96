package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// startBrowser starts Chromium. It skips the test under -short or if Chromium is not installed.
func startBrowser(t *testing.T) context.Context {
	t.Helper()
	soaktest.SkipShort(t)
	return browsertest.Start(t)
}

// skipCombination reports whether to skip the page with the given index in the viewport with the
// given index. A normal run shows each page in one of the viewports in rotation. Soak runs and runs
// that save screenshots show every page in all of them.
func skipCombination(page, viewport, viewports int) bool {
	return !soaktest.Enabled() && os.Getenv("SHARDY_SCREENSHOTS") == "" && page%viewports != viewport
}

// tab is a browser tab that collects the problems its pages report.
type tab struct {
	t    *testing.T
	ctx  context.Context
	home string

	mu       sync.Mutex
	problems []string
	expected []string // problems that contain one of these strings are ignored
}

func openTab(t *testing.T, browser context.Context, home string) *tab {
	t.Helper()
	ctx, stop := chromedp.NewContext(browser)
	t.Cleanup(stop)
	b := &tab{t: t, ctx: ctx, home: home}
	if err := chromedp.Listen(ctx, b.handleEvent); err != nil {
		t.Fatal(err)
	}
	if _, err := chromedp.Call(ctx, log.Enable, cdp.Empty{}); err != nil {
		t.Fatal(err)
	}
	if _, err := chromedp.Call(ctx, network.Enable, network.EnableParams{}); err != nil {
		t.Fatal(err)
	}
	return b
}

// handleEvent records errors, security policy violations and requests to other hosts.
func (b *tab) handleEvent(ev any) {
	switch e := ev.(type) {
	case *runtime.EventExceptionThrown:
		b.addProblem("exception: %s", e.ExceptionDetails.Text)
	case *runtime.EventConsoleAPICalled:
		if e.Type == "error" || e.Type == "warning" {
			b.addProblem("console %s: %s", e.Type, e.Args[0].Value)
		}
	case *log.EventEntryAdded:
		if e.Entry.Level == "error" || e.Entry.Source == "security" {
			b.addProblem("log %s: %s %s", e.Entry.Source, e.Entry.Text, e.Entry.URL)
		}
	case *network.EventRequestWillBeSent:
		if u, err := url.Parse(e.Request.URL); err == nil && !strings.HasPrefix(e.Request.URL, b.home) && u.Scheme != "about" && u.Scheme != "data" {
			b.addProblem("request to %s", e.Request.URL)
		}
	}
}

func (b *tab) addProblem(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	text := fmt.Sprintf(format, args...)
	for _, e := range b.expected {
		if strings.Contains(text, e) {
			return
		}
	}
	b.problems = append(b.problems, text)
}

// checkNoProblems fails the test for each problem recorded since the last call.
func (b *tab) checkNoProblems(where string) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.problems {
		b.t.Errorf("%s: %s", where, c)
	}
	b.problems = nil
}

func (b *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, stop := context.WithTimeout(b.ctx, testTimeout)
	defer stop()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.t.Fatal(err)
	}
}

func evaluate[T any](b *tab, script string) T {
	b.t.Helper()
	ctx, stop := context.WithTimeout(b.ctx, testTimeout)
	defer stop()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](script))
	if err != nil {
		b.t.Fatalf("%s: %v", script, err)
	}
	return v
}

// await polls until script evaluates to true in a page that has been parsed completely. It tolerates navigation.
func (b *tab) await(script string) {
	b.t.Helper()
	var err error
	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		var ok bool
		if ok, err = chromedp.Run(b.ctx, chromedp.Evaluate[bool](`document.readyState !== "loading" && (`+script+`)`)); err == nil && ok {
			return
		}
	}
	b.t.Fatalf("timed out waiting for %s: %v\n%s", script, err, evaluate[string](b, "document.body.innerText"))
}

// viewport is a window size and a colour scheme.
type viewport struct {
	width, height int64
	scheme        string
}

var viewports = []viewport{{390, 844, "light"}, {390, 844, "dark"}, {1440, 900, "light"}, {1440, 900, "dark"}}

func (b *tab) emulate(l viewport) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(l.width, l.height))
	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: l.scheme}, {Name: "prefers-reduced-motion", Value: "reduce"}},
	})
	if err != nil {
		b.t.Fatal(err)
	}
}

// screenshot saves a screenshot in the directory named by SHARDY_SCREENSHOTS, if that is set.
func (b *tab) screenshot(name string) {
	b.t.Helper()
	dir := os.Getenv("SHARDY_SCREENSHOTS")
	if dir == "" {
		return
	}
	png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	if err != nil {
		b.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644); err != nil {
		b.t.Fatal(err)
	}
}

// overflowScript describes the element that makes the page wider than the window, if any.
const overflowScript = `(() => {
  const most = document.documentElement.clientWidth;
  if (document.documentElement.scrollWidth <= most) return "";
  let worst = null;
  for (const e of document.querySelectorAll("body *")) {
    const right = e.getBoundingClientRect().right;
    if (right > most + 1 && (!worst || right > worst.getBoundingClientRect().right)) worst = e;
  }
  return document.documentElement.scrollWidth + " of " + most + " px" + (worst ? ": " + worst.outerHTML.slice(0, 300) : "");
})()`

// clippedScript describes the first table or panel that is clipped on the right, if any.
const clippedScript = `(() => {
  for (const s of document.querySelectorAll(".sheet, .panel")) if (s.scrollWidth > s.clientWidth + 1) return s.scrollWidth + " of " + s.clientWidth + " px: " + s.innerText.slice(0, 200);
  return "";
})()`

// checkLayout checks that the page does not scroll horizontally, clips nothing and has reported no
// problems.
func (b *tab) checkLayout(where string) {
	b.t.Helper()
	if wide := evaluate[string](b, overflowScript); wide != "" {
		b.t.Errorf("%s scrolls horizontally: %s", where, wide)
	}
	if cut := evaluate[string](b, clippedScript); cut != "" {
		b.t.Errorf("%s is clipped: %s", where, cut)
	}
	b.checkNoProblems(where)
}

// screenshotPages returns the screenshot name and path of each page that is checked in every
// viewport.
func screenshotPages(s *fixture) [][2]string {
	return [][2]string{
		{"overview", "/"},
		{"overview-hour", "/?span=1h"},
		{"workers", "/workers"},
		{"submit", "/submit"},
		{"workers-none", "/workers?state=banned"},
		{"worker", linkWorker(s.sim.key(3))},
		{"projections", "/projections"},
		{"diagnostics", "/diagnostics"},
		{"not-found", "/nowhere"},
	}
}

// newBusyFixture returns a fixture with honest and dishonest workers, verified jobs, mismatches and
// dead letters.
func newBusyFixture(t testing.TB, change func(*Deps)) *fixture {
	s := newFixture(t, func(d *Deps) {
		d.Figures = func(context.Context) (Figures, error) {
			return Figures{Tiers: []TierFigures{{1, 3, 3}, {2, 3, 1}, {3, 2, 0}}, WaitingSlots: 12, InFlight: 34, Sessions: 8}, nil
		}
		d.Live = func([]byte) (LiveWorker, bool) { return LiveWorker{Credits: 2, InFlight: 3}, true }
		d.Actions = &fakeActions{}
		d.Diagnostics = func(context.Context) ([]Section, error) { return testSections, nil }
		if change != nil {
			change(d)
		}
	})
	p := s.sim
	p.nowUs = time.Now().Add(-5 * time.Minute).UnixMicro()
	s.addWorkers()
	wave := 0
	for p.nowUs < time.Now().Add(-20*time.Second).UnixMicro() {
		p.isDishonest = func(w int, _ actors.Task) bool { return w == 3 && wave%13 == 5 }
		for range 4 + (wave*wave)%9 {
			p.submit(nil)
		}
		p.runAllTasks()
		p.runReferee()
		p.nowUs += 3_700_000
		if wave%30 == 11 {
			p.deadLetter(nil)
		}
		wave++
	}
	p.isDishonest = func(int, actors.Task) bool { return false }
	p.pipeline("primes below a million", [][]byte{[]byte("one"), []byte("two"), []byte("three"), []byte("four")}, nil)
	p.runAllTasks()
	for _, status := range []eventv1.ResultStatus{eventv1.ResultStatus_RESULT_STATUS_TRAP, eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL} {
		p.submit(nil)
		for len(p.tasks) > 0 {
			task := p.removeTask(0)
			p.ack(task)
			p.nowUs += 40_000
			p.returnResult(task, nil, func(c *eventv1.ReturnResult) { c.Status, c.Output = status, nil })
		}
	}
	var inputs [][]byte
	for i := range 24 {
		inputs = append(inputs, []byte{byte(i)})
	}
	p.pipeline("half of it", inputs, nil)
	for range 17 {
		p.nowUs += 400_000
		p.runNextTask()
	}
	p.settlePipelines()
	for range 5 {
		p.submit(nil)
	}
	for i := range p.workers {
		agreed := uint64(300 + 17*i)
		tally := &eventv1.Tally{Agreed: agreed, TimedOut: uint64(i), Fuel: agreed * 1_000_000}
		if i == 3 {
			tally.Contradicted, tally.Rejected = 21, 2
		}
		p.mustExecute(actors.WorkerAddress(p.key(i)), workerCmd(&eventv1.RecordWork{Delta: tally}))
	}
	s.waitForModel()
	return s
}

var testSections = []Section{
	{Title: "Host", Rows: []SectionRow{{"Shards", "256", ""}, {"Entities in memory", "1 204", ""}, {"Deadlines armed", "34", ""}, {"Restarts after panics", "0", ""}, {"Conflicts", "0", ""}, {"Events appended", "81 231", ""}}},
	{Title: "Worker gateway", Rows: []SectionRow{{"Sessions", "8", ""}, {"Handshakes refused", "2", ""}, {"Tasks delivered", "40 119", ""}, {"Results recorded", "40 031", ""}, {"Results rejected", "2", ""}, {"Stale messages", "11", ""}}},
	{Title: "Busiest shards", Columns: []string{"Shard", "Entities#", "Mailbox#", "Restarts#"}, Table: [][]string{{"17", "31", "4", "0"}, {"201", "29", "2", "0"}, {"44", "27", "0", "1"}}},
	{Title: "Configuration", Note: "Secrets are not shown.", Rows: []SectionRow{
		{"listen", "127.0.0.1:7420", "flag"}, {"data_dir", "/var/lib/shardy", "file /etc/shardy/shardy.yaml"}, {"tokens", "3 (hidden)", "environment"}, {"log.linger", "1 ms", "default"},
	}},
}

var notWord = regexp.MustCompile(`[^A-Za-z]+`)

func pathKind(path string) string {
	u, err := url.Parse(path)
	if err != nil {
		return path
	}
	u.RawQuery = ""
	return pageKind(u)
}

func TestPagesInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	s := newBusyFixture(t, nil)
	tab := openTab(t, b, s.server.URL)
	tab.expected = []string{"404 (Not Found)"} // expected for the not-found page
	pages := screenshotPages(s)
	for _, path := range s.crawl(1) {
		if !slices.ContainsFunc(pages, func(x [2]string) bool { return pathKind(x[1]) == pathKind(path) }) {
			pages = append(pages, [2]string{strings.Trim(notWord.ReplaceAllString(path, "-"), "-"), path})
		}
	}
	for i, l := range viewports {
		if os.Getenv("SHARDY_SCREENSHOTS") == "" && (i == 0 || i == 3) {
			continue // cover each size and scheme once; TestContrast checks the colours
		}
		tab.emulate(l)
		for j, pg := range pages {
			if skipCombination(j, i/2, 2) {
				continue
			}
			where := fmt.Sprintf("%s %d %s", pg[0], l.width, l.scheme)
			tab.do(chromedp.Navigate(s.server.URL + pg[1]))
			if evaluate[bool](tab, `!!document.querySelector("[hx-sse\\:connect]")`) {
				tab.await(`document.querySelector("[data-live-state]").dataset.state === "live"`)
			}
			tab.checkLayout(where)
			tab.screenshot(strings.ReplaceAll(where, " ", "-"))
		}
	}
}

func TestMenuOnANarrowScreen(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	s := newFixture(t, nil)
	tab := openTab(t, b, s.server.URL)
	tab.emulate(viewport{390, 844, "light"})
	tab.do(chromedp.Navigate(s.server.URL + "/workers"))
	shown := `getComputedStyle(document.querySelector("#nav")).display !== "none"`
	if evaluate[bool](tab, shown) {
		t.Error("the menu is open on page load")
	}
	tab.do(chromedp.Click(chromedp.CSS(".menu")))
	tab.await(shown)
	tab.screenshot("menu-390")
	tab.do(chromedp.Click(chromedp.CSS(`#nav a[href="/projections"]`)))
	tab.await(`location.pathname === "/projections"`)
	tab.checkNoProblems("menu")
}

// lastEventIDRecorder records the Last-Event-ID header of each stream request.
type lastEventIDRecorder struct {
	next http.Handler
	mu   sync.Mutex
	ids  []string
}

func (l *lastEventIDRecorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.URL.Path, "/live/") {
		l.mu.Lock()
		l.ids = append(l.ids, r.Header.Get("Last-Event-ID"))
		l.mu.Unlock()
	}
	l.next.ServeHTTP(w, r)
}

func (l *lastEventIDRecorder) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.ids...)
}

func TestLiveUpdatesInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	s := newFixture(t, nil)
	ids := &lastEventIDRecorder{next: s.dash}
	server := httptest.NewServer(ids)
	t.Cleanup(server.Close)
	t.Cleanup(func() { s.dash.Close() })
	s.addWorkers()
	s.waitForModel()
	tab := openTab(t, b, server.URL)
	tab.expected = []string{"ERR_INCOMPLETE_CHUNKED_ENCODING", "ERR_CONNECTION", "Failed to load resource", "network error"}
	tab.emulate(viewports[2])
	tab.do(chromedp.Navigate(server.URL + linkWorker(s.sim.key(0))))
	tab.await(`document.querySelector("[data-live-state]").dataset.state === "live"`)
	summary := func(n string) string {
		return `document.querySelector("#live").innerText.includes("` + n + `")`
	}
	agree := func(n uint64) {
		s.sim.mustExecute(actors.WorkerAddress(s.sim.key(0)), workerCmd(&eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: n}}))
	}
	agree(7001)
	tab.await(summary("7\u202f001"))

	// When the server drops the connection, the page reconnects with the last event ID and
	// continues.
	server.CloseClientConnections()
	waitUntil(t, "the page has reconnected", func() bool { return len(ids.all()) >= 2 })
	agree(10)
	tab.await(summary("7\u202f011"))
	if retry := ids.all(); retry[len(retry)-1] == "" {
		t.Errorf("the page reconnected without an event ID: %q", retry)
	}

	// Pausing ends the stream. Resuming shows the missed update.
	tab.do(chromedp.Click(chromedp.CSS("[data-live-toggle]")))
	waitUntil(t, "the stream has ended", func() bool { streams, _ := s.dash.live.count(); return streams == 0 })
	agree(100)
	s.waitForModel()
	if evaluate[bool](tab, summary("7\u202f111")) {
		t.Error("a paused page changed")
	}
	tab.do(chromedp.Click(chromedp.CSS("[data-live-toggle]")))
	tab.await(summary("7\u202f111"))
	tab.await(`document.querySelector("[data-live-text]").textContent === "Live"`)
	tab.checkNoProblems("live")
}

func TestKeyboard(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	s := newBusyFixture(t, nil)
	tab := openTab(t, b, s.server.URL)
	tab.emulate(viewports[2])
	tab.do(chromedp.Navigate(s.server.URL + linkWorker(s.sim.key(0))))
	tab.do(chromedp.KeyEvent("\t"))
	if first := evaluate[string](tab, `document.activeElement.className`); first != "skip" {
		t.Errorf("the first tab stop is %q, want the skip link", first)
	}
	// Every control must be reachable with Tab and show a focus ring.
	reached := map[string]bool{}
	for range 60 {
		tab.do(chromedp.KeyEvent("\t"))
		reached[evaluate[string](tab, `(document.activeElement.innerText || document.activeElement.name || "").trim()`)] = true
		if ring := evaluate[string](tab, `document.activeElement === document.body ? "2px" : getComputedStyle(document.activeElement).outlineWidth`); ring == "0px" {
			t.Fatalf("no focus ring around %s", evaluate[string](tab, `document.activeElement.outerHTML`))
		}
	}
	for _, want := range []string{"Overview", "Workers", "Dark", "Pause", "Drain…", "Ban…", "Jobs of this worker"} {
		if !reached[want] {
			t.Errorf("%q cannot be reached by Tab", want)
		}
	}
	tab.do(chromedp.KeyEvent("g"), chromedp.KeyEvent("w"))
	tab.await(`location.pathname === "/workers" && document.readyState === "complete"`)
	tab.do(chromedp.KeyEvent("/"))
	tab.await(`document.activeElement.type === "search"`)
	tab.do(chromedp.KeyEvent("gw")) // typing in a field must not trigger shortcuts
	if v := evaluate[string](tab, `document.activeElement.value`); !strings.HasSuffix(v, "gw") {
		t.Errorf("typed %q", v)
	}
	tab.checkNoProblems("keyboard")
}

func TestThemeInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	s := newFixture(t, nil)
	tab := openTab(t, b, s.server.URL)
	tab.emulate(viewports[2])
	background := `getComputedStyle(document.documentElement).getPropertyValue("--bg")`
	tab.do(chromedp.Navigate(s.server.URL + "/workers"))
	light := evaluate[string](tab, background)
	tab.do(chromedp.Click(chromedp.CSS(`button[value="dark"]`)))
	tab.await(background + ` !== "` + light + `"`)
	tab.do(chromedp.Navigate(s.server.URL + "/projections"))
	if evaluate[string](tab, background) == light {
		t.Error("the theme was lost on the next page")
	}
	tab.emulate(viewports[3]) // the system prefers dark, and the viewer chooses light
	tab.do(chromedp.Click(chromedp.CSS(`button[value="light"]`)))
	tab.await(background + ` === "` + light + `"`)
	tab.checkNoProblems("theme")
}

func TestEmptyPagesAndLoginInABrowser(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	b := startBrowser(t)
	fresh, guarded := newFixture(t, nil), newAuthFixture(t)
	tabs := map[*fixture]*tab{fresh: openTab(t, b, fresh.server.URL), guarded: openTab(t, b, guarded.server.URL)}
	for i, l := range viewports {
		for j, pg := range []struct {
			name string
			s    *fixture
			path string
		}{{"fresh", fresh, "/"}, {"login", guarded, "/login"}, {"projections-fresh", fresh, "/projections"}} {
			if skipCombination(j, i, len(viewports)) {
				continue
			}
			tab := tabs[pg.s]
			tab.emulate(l)
			tab.do(chromedp.Navigate(pg.s.server.URL + pg.path))
			where := fmt.Sprintf("%s %d %s", pg.name, l.width, l.scheme)
			tab.checkLayout(where)
			tab.screenshot(strings.ReplaceAll(where, " ", "-"))
		}
	}
	tab := tabs[guarded]
	tab.expected = []string{"401 (Unauthorized)"}
	tab.emulate(viewports[2])
	tab.do(chromedp.Navigate(guarded.server.URL+"/workers"), chromedp.SendKeys(chromedp.CSS(`input[name="token"]`), "nonsense"), chromedp.Click(chromedp.CSS(".login button")))
	tab.await(`document.querySelector("[role=alert]") !== null`)
	tab.screenshot("login-wrong")
	tab.do(chromedp.SendKeys(chromedp.CSS(`input[name="token"]`), "viewer-token"), chromedp.Click(chromedp.CSS(".login button")))
	tab.await(`location.pathname === "/workers"`)
	tab.do(chromedp.Click(chromedp.CSS(`form[action="/logout"] button`)))
	tab.await(`location.pathname === "/login"`)
	tab.checkNoProblems("login")
}
