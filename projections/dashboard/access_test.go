package dashboard

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

var testTokens = tokens{
	"viewer-token":   {Name: "vera", Role: RoleViewer},
	"operator-token": {Name: "otto", Role: RoleOperator},
	"admin-token":    {Name: "ada", Role: RoleAdmin},
	"client-token":   {Name: "acme", Role: RoleViewer, Tenants: []string{"acme"}},
	"other-token":    {Name: "other", Role: RoleViewer, Tenants: []string{"other"}},
}

func newAuthFixture(t testing.TB) *fixture {
	return newFixture(t, func(d *Deps) {
		d.Access = testTokens
		d.Actions = &fakeActions{}
		d.Limits.LoginsMinute = 100
	})
}

func TestLoginRedirectsToRequestedPage(t *testing.T) {
	t.Parallel()
	s := newAuthFixture(t)
	a := s.get("/workers?tier=2")
	if a.path != "/login?next=%2Fworkers%3Ftier%3D2" || !strings.Contains(a.body, `value="/workers?tier=2"`) {
		t.Fatalf("redirected to %s, want the login page\n%s", a.path, a.body)
	}
	if a := s.post("/login", "token", "wrong", "next", "/"); a.status != http.StatusUnauthorized || !strings.Contains(a.body, "Unknown token.") {
		t.Errorf("login with a wrong token: status %d, want 401\n%s", a.status, a.body)
	}
	a = s.post("/login", "token", " viewer-token ", "next", "/workers?tier=2")
	if a.status != http.StatusOK || a.path != "/workers?tier=2" || !strings.Contains(a.body, "vera") {
		t.Fatalf("after login: status %d at %s\n%s", a.status, a.path, a.body)
	}
	if a := s.post("/logout"); !strings.HasPrefix(a.path, "/login") {
		t.Errorf("after logout: at %s, want the login page", a.path)
	}
	if a := s.get("/workers"); !strings.HasPrefix(a.path, "/login") {
		t.Errorf("request after logout ended at %s, want the login page", a.path)
	}
}

func TestLoginRedirectStaysOnHost(t *testing.T) {
	t.Parallel()
	for _, next := range []string{"//evil.example", "https://evil.example", `/\evil.example`, "evil", "", "/a\r\nSet-Cookie: x=1", "/" + strings.Repeat("a", 3000)} {
		if got := localPath(next); got != "/" {
			t.Errorf("localPath(%.40q) = %.40q", next, got)
		}
	}
	if got := localPath("/jobs?state=open#x"); got != "/jobs?state=open#x" {
		t.Errorf("localPath changed a local path to %q", got)
	}
}

func TestSessionCookieAttributes(t *testing.T) {
	t.Parallel()
	s := newAuthFixture(t)
	s.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	a := s.login("viewer-token")
	cookie := a.header.Get("Set-Cookie")
	for _, want := range []string{"shardy_session=", "HttpOnly", "SameSite=Strict", "Path=/", "Max-Age=43200"} {
		if !strings.Contains(cookie, want) {
			t.Errorf("cookie %q lacks %s", cookie, want)
		}
	}
	if strings.Contains(cookie, "Secure") || strings.Contains(cookie, "viewer-token") {
		t.Errorf("cookie %q is Secure without TLS, or contains the token", cookie)
	}
	s = newFixture(t, func(d *Deps) { d.Access, d.Secure = testTokens, true })
	s.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	if cookie := s.login("viewer-token").header.Get("Set-Cookie"); !strings.Contains(cookie, "Secure") {
		t.Errorf("cookie %q is not Secure behind a TLS proxy", cookie)
	}
}

func TestRolesAndTenants(t *testing.T) {
	t.Parallel()
	s := newAuthFixture(t)
	s.addWorkers()
	s.sim.submit(nil)
	s.sim.runAllTasks()
	s.waitForModel()
	at := linkWorker(s.sim.key(0))
	for _, c := range []struct {
		token, method, path string
		want                int
	}{
		{"client-token", "GET", "/", 200},
		{"client-token", "GET", "/workers", 403},
		{"client-token", "GET", at, 403},
		{"client-token", "GET", "/projections", 403},
		{"client-token", "GET", "/diagnostics", 403},
		{"client-token", "GET", "/live/workers", 403},
		{"client-token", "POST", at + "/drain", 403},
		{"viewer-token", "GET", at, 200},
		{"viewer-token", "POST", at + "/drain", 403},
		{"viewer-token", "POST", "/projections/read-model/rebuild", 403},
		{"operator-token", "POST", at + "/drain", 200},
		{"operator-token", "POST", "/projections/read-model/rebuild", 403},
		{"admin-token", "POST", at + "/ban", 200},
		{"", "POST", at + "/ban", 401},
		{"", "GET", "/live/workers", 401},
	} {
		s.post("/logout")
		if c.token != "" {
			s.login(c.token)
		}
		if a := s.do(c.method, c.path, url.Values{"reason": {"why"}}, nil); a.status != c.want {
			t.Errorf("%s: %s %s: %d, want %d", c.token, c.method, c.path, a.status, c.want)
		}
	}
	s.login("viewer-token")
	if strings.Contains(s.expectPage(at), "Drain") || strings.Contains(s.expectPage("/projections"), "Rebuild") {
		t.Error("a viewer is offered actions that its role forbids")
	}
	s.post("/logout")
	s.login("other-token")
	body := s.expectPage("/")
	if strings.Contains(body, "Workers by tier") || strings.Contains(body, `href="/workers"`) {
		t.Errorf("a client can see the workers\n%s", body)
	}
	if n := strings.Count(body, `<span class="n zero">0</span>`); n != len(jobStates) {
		t.Errorf("a client's counts include other tenants' jobs\n%s", body)
	}
}

func TestCrossOriginFormsAreRejected(t *testing.T) {
	t.Parallel()
	acts := &fakeActions{}
	s := newFixture(t, func(d *Deps) { d.Actions = acts })
	s.addWorkers()
	s.waitForModel()
	at := linkWorker(s.sim.key(0))
	for _, h := range []http.Header{{"Sec-Fetch-Site": {"cross-site"}}, {"Origin": {"https://evil.example"}}} {
		if a := s.do("POST", at+"/ban", url.Values{"reason": {"why"}}, h); a.status != http.StatusForbidden {
			t.Errorf("%v: %d, want 403", h, a.status)
		}
	}
	if got := acts.calls(); len(got) > 0 {
		t.Errorf("cross-origin forms ran actions: %q", got)
	}
}

func TestDashboardWithoutTokensRequiresLoopbackHost(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	r, err := http.NewRequest("GET", s.server.URL+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = "rebound.example"
	res, err := s.client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if res.StatusCode != http.StatusForbidden {
		t.Errorf("request for a non-loopback host: status %d, want 403", res.StatusCode)
	}
}

func TestLoginAttemptsAreBounded(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) { d.Access = testTokens })
	limited := false
	for range 20 {
		if a := s.login("guess"); a.status == http.StatusTooManyRequests {
			limited = true
		} else if limited {
			t.Fatalf("status %d after the limit was reached, want 429", a.status)
		}
	}
	if !limited {
		t.Error("20 consecutive login attempts were not rate-limited")
	}
	if a := s.login("viewer-token"); a.status != http.StatusTooManyRequests {
		t.Errorf("valid token after the limit was reached: status %d, want 429", a.status)
	}
}

// Behind a proxy all requests share a remote address, so Deps.Address must distinguish the clients.
func TestLoginLimitIsPerClientAddress(t *testing.T) {
	t.Parallel()
	from := "6.6.6.6/32"
	s := newFixture(t, func(d *Deps) {
		d.Access = testTokens
		d.Address = func(*http.Request) string { return from }
	})
	for range 20 {
		s.login("guess")
	}
	if a := s.login("viewer-token"); a.status != http.StatusTooManyRequests {
		t.Errorf("rate-limited client: status %d, want 429", a.status)
	}
	from = "1.2.3.4/32"
	if a := s.login("viewer-token"); a.status != http.StatusOK {
		t.Errorf("other client: status %d, want 200", a.status)
	}
}

func TestLoginLimiterResetsEachMinuteAndIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newLoginLimiter(2)
		for i := range 3 {
			if ok := a.allow("1.2.3.4"); ok != (i < 2) {
				t.Errorf("attempt %d: %v", i, ok)
			}
		}
		for i := range 3 * maxAddresses {
			a.allow(fmt.Sprint(i))
		}
		if len(a.attempts) > maxAddresses+1 {
			t.Errorf("%d addresses are remembered", len(a.attempts))
		}
		time.Sleep(time.Minute)
		if !a.allow("1.2.3.4") {
			t.Error("the limit was not reset after a minute")
		}
	})
}

func TestSessionsEndAndStayBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSessionStore(Limits{Sessions: 3, SessionAge: time.Hour})
		var ids []string
		for i := range 5 {
			id, err := s.create(Viewer{Name: fmt.Sprint(i), Role: RoleViewer})
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, id)
		}
		if s.count() != 3 || len(s.order) != 3 {
			t.Errorf("%d sessions, %d in order", s.count(), len(s.order))
		}
		if _, ok := s.find(ids[1]); ok {
			t.Error("the oldest session was not evicted")
		}
		newest, ok := s.find(ids[4])
		if !ok || newest.viewer.Name != "4" {
			t.Fatal("the newest session is not found")
		}
		s.logout(ids[4])
		select {
		case <-newest.ended:
		default:
			t.Error("logout did not close the session's ended channel")
		}
		time.Sleep(time.Hour)
		if _, ok := s.find(ids[3]); ok {
			t.Error("an expired session is still valid")
		}
		if _, err := s.create(Viewer{Role: RoleViewer}); err != nil || s.count() != 1 {
			t.Errorf("%d sessions after all have expired: %v", s.count(), err)
		}
	})
}

// Two processes share a login key, and a third has a different one.
func TestSessionIsValidOnProcessesWithSameKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		process := func(key byte) *sessionStore {
			s := newSessionStore(Limits{Sessions: 3, SessionAge: time.Hour})
			var err error
			if s.cipher, err = newSessionCipher(bytes.Repeat([]byte{key}, 32)); err != nil {
				t.Fatal(err)
			}
			return s
		}
		first, second, otherKey := process(1), process(1), process(2)
		cookie, err := first.create(Viewer{Name: "ann", Role: RoleOperator, Tenants: []string{"a"}})
		if err != nil {
			t.Fatal(err)
		}
		got, ok := second.find(cookie)
		if !ok || got.viewer.Name != "ann" || got.viewer.Role != RoleOperator || !slices.Equal(got.viewer.Tenants, []string{"a"}) {
			t.Errorf("the second process: %+v, %v", got, ok)
		}
		id, rest, _ := strings.Cut(cookie, ".")
		for what, c := range map[string]string{"a cookie without the sealed part": id, "a cookie with another ID": strings.Repeat("0", 64) + "." + rest, "a truncated cookie": cookie[:len(cookie)-2]} {
			if _, ok := process(1).find(c); ok {
				t.Errorf("%s was accepted", what)
			}
		}
		if _, ok := otherKey.find(cookie); ok {
			t.Error("a process with a different key accepted the cookie")
		}
		second.logout(cookie)
		if _, ok := second.find(cookie); ok {
			t.Error("the cookie recreated a session after logout")
		}
		time.Sleep(time.Hour)
		if _, ok := process(1).find(cookie); ok {
			t.Error("another process accepted an expired session")
		}
	})
}

func TestThemeIsRemembered(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	for _, theme := range []string{"dark", "light", "auto"} {
		a := s.post("/theme", "theme", theme, "next", "/workers")
		if a.path != "/workers" || !strings.Contains(a.body, `<html lang="en" data-theme="`+theme+`">`) {
			t.Errorf("%s: at %s\n%.200s", theme, a.path, a.body)
		}
	}
	if a := s.post("/theme", "theme", `"><script>`); !strings.Contains(a.body, `data-theme="auto"`) {
		t.Errorf("an invalid theme did not fall back to auto:\n%.200s", a.body)
	}
}

func TestLargeFormsAreRefused(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newFixture(t, func(d *Deps) { d.Actions = &fakeActions{} })
	if a := s.post(linkWorker(make([]byte, 32))+"/drain", "reason", strings.Repeat("a", 300<<10)); a.status != http.StatusBadRequest {
		t.Errorf("%d, want 400", a.status)
	}
	if a := s.post("/login", "token", strings.Repeat("a", 300<<10)); a.status != http.StatusOK {
		t.Errorf("login without configured tokens: status %d, want 200", a.status)
	}
}

func TestSecurityHeadersOnEveryResponse(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	for _, path := range []string{"/", "/nowhere", "/workers", s.dash.live.render.assets.URL("app.js"), "/live/nowhere"} {
		h := s.get(path).header
		for name, want := range map[string]string{
			"Content-Security-Policy": contentSecurityPolicy, "X-Content-Type-Options": "nosniff", "Referrer-Policy": "same-origin", "X-Frame-Options": "DENY",
		} {
			if h.Get(name) != want {
				t.Errorf("%s: %s is %q", path, name, h.Get(name))
			}
		}
	}
	if strings.Contains(contentSecurityPolicy, "unsafe") || !strings.Contains(contentSecurityPolicy, "default-src 'none'") || !strings.Contains(contentSecurityPolicy, "frame-ancestors 'none'") {
		t.Errorf("content security policy %q is too permissive", contentSecurityPolicy)
	}
}
