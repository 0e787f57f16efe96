package dashboard

import (
	"context"
	"crypto/rand"
	"errors"
	"html"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// testTimeout is generous so that tests pass on a loaded machine.
const testTimeout = 2 * time.Minute

// fixture serves a dashboard over a real read model that follows a simulator's log.
type fixture struct {
	t      testing.TB
	sim    *simulator
	model  *readmodel.Model
	runner *projections.Runner
	dash   *Dashboard
	server *httptest.Server
	client *http.Client
}

// newFixture starts a fixture. If change is not nil, it can modify the dashboard's dependencies.
func newFixture(t testing.TB, change func(*Deps)) *fixture {
	t.Helper()
	s := &fixture{t: t, sim: newSimulator(t)}
	s.sim.nowUs = time.Now().Add(-2 * time.Minute).UnixMicro()
	log := backdatedLog{s.sim.log}
	var err error
	if s.model, err = readmodel.Open(t.Context(), "", log, readmodel.Options{}); err != nil {
		t.Fatal(err)
	}
	if s.runner, err = projections.NewRunner(log, projections.Options{Coalesce: -1}, s.model); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := s.runner.Run(ctx); err != nil && !errors.Is(err, events.ErrClosed) {
			t.Error(err)
		}
	})
	deps := Deps{Model: s.model, Runner: s.runner, Log: s.sim.log, Blobs: s.sim, Version: "1.2.3", Node: "north"}
	if change != nil {
		change(&deps)
	}
	if s.dash, err = New(deps); err != nil {
		t.Fatal(err)
	}
	s.server = httptest.NewServer(s.dash)
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	s.client = &http.Client{Jar: jar}
	t.Cleanup(func() {
		s.dash.Close()
		s.client.CloseIdleConnections()
		s.server.Close()
		stop()
		wg.Wait()
		if err := s.model.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// backdatedLog gives each record the time of its command, so that a fixture can have a history in
// the past.
type backdatedLog struct{ *memlog.Log }

func (l backdatedLog) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		var last time.Time
		for tick, err := range l.Log.Tail(ctx, after, f) {
			if err == nil && tick.Event != nil {
				if e, err := events.DecodeEnvelope(*tick.Event); err == nil && e.GetCommand().GetAtUs() > 0 {
					last = time.UnixMicro(e.Command.AtUs).UTC()
				}
				if !last.IsZero() {
					tick.Event.Time = last
				}
			}
			if !yield(tick, err) {
				return
			}
		}
	}
}

// waitForModel waits until the read model has applied the whole log.
func (s *fixture) waitForModel() {
	s.t.Helper()
	head, err := s.sim.log.Head(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), testTimeout)
	defer cancel()
	if err := s.runner.WaitFor(ctx, s.model.Name(), head); err != nil {
		s.t.Fatal(err)
	}
}

// response is an HTTP response, with the path reached after redirects.
type response struct {
	status int
	header http.Header
	path   string
	body   string
}

func (s *fixture) get(path string) response {
	s.t.Helper()
	return s.do(http.MethodGet, path, nil, nil)
}

func (s *fixture) post(path string, pairs ...string) response {
	s.t.Helper()
	form := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		form.Set(pairs[i], pairs[i+1])
	}
	return s.do(http.MethodPost, path, form, nil)
}

func (s *fixture) do(method, path string, form url.Values, header http.Header) response {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.server.URL+path, strings.NewReader(form.Encode()))
	if err != nil {
		s.t.Fatal(err)
	}
	maps.Copy(r.Header, header)
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	res, err := s.client.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return response{res.StatusCode, res.Header, res.Request.URL.RequestURI(), string(body)}
}

// expectPage fetches a page, requires status 200, and checks that its HTML contains all of wants.
func (s *fixture) expectPage(path string, wants ...string) string {
	s.t.Helper()
	a := s.get(path)
	if a.status != http.StatusOK {
		s.t.Fatalf("GET %s: %d\n%s", path, a.status, a.body)
	}
	for _, want := range wants {
		if !strings.Contains(a.body, want) {
			s.t.Errorf("GET %s: no %q in\n%s", path, want, a.body)
		}
	}
	return a.body
}

var links = regexp.MustCompile(`<a [^>]*?href="([^"#]+)"`)

// crawl follows links from the overview, at most perKind for each kind of page, and returns the
// pages that it visited. It fails the test on a broken link.
func (s *fixture) crawl(perKind int) []string {
	s.t.Helper()
	kinds, seen, queue := map[string]int{}, map[string]bool{"/": true}, []string{"/"}
	var pages []string
	for len(queue) > 0 {
		at := queue[0]
		queue = queue[1:]
		a := s.get(at)
		if a.status != http.StatusOK {
			s.t.Errorf("GET %s: status %d\n%.600s", at, a.status, a.body)
			continue
		}
		if !strings.HasPrefix(a.header.Get("Content-Type"), "text/html") {
			continue
		}
		pages = append(pages, at)
		for _, m := range links.FindAllStringSubmatch(a.body, -1) {
			to := html.UnescapeString(m[1])
			u, err := url.Parse(to)
			if err != nil || seen[to] || !strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//") {
				continue
			}
			kind := pageKind(u)
			if kinds[kind] >= perKind {
				continue
			}
			kinds[kind]++
			seen[to] = true
			queue = append(queue, to)
		}
	}
	return pages
}

// pageKind classifies a URL by its path with the IDs masked, and by the names of its parameters.
func pageKind(u *url.URL) string {
	parts := strings.Split(u.Path, "/")
	for i, p := range parts {
		if i > 1 && strings.ContainsAny(p, "0123456789") {
			parts[i] = "*"
			if entityType, _, ok := strings.Cut(p, "-"); ok {
				parts[i] = entityType + "-*"
			}
		}
	}
	return strings.Join(parts, "/") + "?" + strings.Join(slices.Sorted(maps.Keys(u.Query())), "&")
}

func workerCmd(kind any) *eventv1.Command {
	switch k := kind.(type) {
	case *eventv1.ConnectWorker:
		return &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{ConnectWorker: k}}
	case *eventv1.DisconnectWorker:
		return &eventv1.Command{Kind: &eventv1.Command_DisconnectWorker{DisconnectWorker: k}}
	case *eventv1.ReportProfile:
		return &eventv1.Command{Kind: &eventv1.Command_ReportProfile{ReportProfile: k}}
	case *eventv1.RecordChallenge:
		return &eventv1.Command{Kind: &eventv1.Command_RecordChallenge{RecordChallenge: k}}
	case *eventv1.AdmitWorker:
		return &eventv1.Command{Kind: &eventv1.Command_AdmitWorker{AdmitWorker: k}}
	case *eventv1.RecordWork:
		return &eventv1.Command{Kind: &eventv1.Command_RecordWork{RecordWork: k}}
	case *eventv1.DrainWorker:
		return &eventv1.Command{Kind: &eventv1.Command_DrainWorker{DrainWorker: k}}
	case *eventv1.BanWorker:
		return &eventv1.Command{Kind: &eventv1.Command_BanWorker{BanWorker: k}}
	case *eventv1.ReinstateWorker:
		return &eventv1.Command{Kind: &eventv1.Command_ReinstateWorker{ReinstateWorker: k}}
	}
	return nil
}

// addWorker connects a worker that claims one speed and is benchmarked at another, both in MFLOPS.
// The benchmark determines its tier.
func (s *fixture) addWorker(key []byte, claimed, proven uint64, profile *eventv1.Profile) {
	s.t.Helper()
	p, at := s.sim, actors.WorkerAddress(key)
	session := make([]byte, 16)
	if _, err := rand.Read(session); err != nil {
		s.t.Fatal(err)
	}
	if profile == nil {
		profile = &eventv1.Profile{Cores: 8, Arch: "amd64", Os: "linux", Engine: "wazero/1.12.0", Agent: "shardy/1.2.3"}
	}
	profile.Mflops, profile.MaxAllocationBytes, profile.ChunkBytes = claimed, 4<<30, 1<<20
	p.mustExecute(at, workerCmd(&eventv1.ConnectWorker{Key: key, Session: session, Group: "10.0.0.0/24", Node: "north"}))
	p.mustExecute(at, workerCmd(&eventv1.ReportProfile{Profile: profile}))
	work, elapsed := proven*1_000_000, uint64(1_000_000) // the work done in one second at that speed
	p.mustExecute(at, workerCmd(&eventv1.RecordChallenge{
		Kind: eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE, Nonce: session, Work: work, Fuel: work, ElapsedUs: elapsed, ProofTtlS: 86_400,
	}))
	p.mustExecute(at, workerCmd(&eventv1.RecordChallenge{ // a nonce can be used only once
		Kind: eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY, Nonce: append([]byte{^session[0]}, session[1:]...), Work: 3 << 30, ElapsedUs: elapsed, ProofTtlS: 86_400,
	}))
	p.mustExecute(at, workerCmd(&eventv1.AdmitWorker{Policy: &eventv1.AdmissionPolicy{
		Tiers: []*eventv1.TierFloor{{Tier: 1, Mflops: 250, MemoryBytes: 64 << 20}, {Tier: 2, Mflops: 2000, MemoryBytes: 256 << 20}, {Tier: 3, Mflops: 40_000, MemoryBytes: 2 << 30}}, ProofTtlS: 86_400, MaxChunkBytes: 64 << 20,
	}}))
}

// addWorkers connects the simulator's workers: two in tier 3, three in tier 2, and the rest in tier
// 1.
func (s *fixture) addWorkers() {
	for i := range s.sim.workers {
		claimed, proven := uint64(900), uint64(620)
		switch {
		case i < 2:
			claimed, proven = 96_000, 61_000
		case i < 5:
			claimed, proven = 12_000, 7_400
		}
		s.addWorker(s.sim.key(i), claimed, proven, nil)
	}
}

// tokens is an Access backed by a map from token to viewer.
type tokens map[string]Viewer

func (a tokens) Identify(_ context.Context, token string) (Viewer, error) {
	v, ok := a[token]
	if !ok {
		return Viewer{}, ErrDenied
	}
	return v, nil
}

// login logs the fixture's client in with token.
func (s *fixture) login(token string) response {
	s.t.Helper()
	return s.post("/login", "token", token, "next", "/")
}

// callRecorder records calls as strings, or fails them with err if that is set.
type callRecorder struct {
	mu       sync.Mutex
	recorded []string
	err      error
}

func (d *callRecorder) record(parts ...string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err != nil {
		return d.err
	}
	d.recorded = append(d.recorded, strings.Join(parts, " "))
	return nil
}

func (d *callRecorder) calls() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return append([]string(nil), d.recorded...)
}
