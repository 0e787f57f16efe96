package cluster

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// A browser keeps a dashboard session, which is valid at every member.
type browser struct {
	*testCluster
	http *http.Client
}

func (c *testCluster) login(x *node, secret string) browser {
	jar, err := cookiejar.New(nil)
	c.Must(err)
	b := browser{c, &http.Client{Jar: jar}}
	b.page(x, "/login", url.Values{"token": {secret}})
	return b
}

// page gets a page, or posts a form that is not nil. It returns the path after redirects, the status and the body.
func (b browser) page(x *node, path string, form url.Values) string {
	b.Helper()
	get := b.http.Get
	if form != nil {
		get = func(at string) (*http.Response, error) { return b.http.PostForm(at, form) }
	}
	res, err := get("http://" + x.addr + path)
	b.Must(err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	b.Must(err)
	return res.Request.URL.Path + " " + res.Status + " " + string(body)
}

func TestTokensTakeEffectOnEveryMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, false)
	file := filepath.Join(c.LogDir, "tokens.json")
	root := strings.TrimSpace(c.MustRun("token", "create", "root", "--role", "admin", "--file", file).Out)
	c.Flags = append(c.Flags, "--tokens", file)
	anna, bert, lean := c.addNode(), c.addNode(), c.addNode("--lean")
	for _, x := range c.nodes {
		c.startNode(x)
		x.cluster = op.NewClusterServiceClient(operatortest.Client(root), "http://"+x.addr)
	}
	c.awaitFullMembership()
	shardy := func(x *node, secret string, code int, args ...string) string {
		t.Helper()
		r := site.Command(t, []string{"SHARDY_ADDRESS=http://" + x.addr, "SHARDY_TOKEN=" + secret}, args...)
		if r.Code != code {
			t.Fatalf("%s at %s: exit %d, want %d\n%s", args, x.name, r.Code, code, r.ErrOut)
		}
		return strings.TrimSpace(r.Out + strings.Repeat(r.ErrOut, min(code, 1)))
	}
	for _, x := range c.nodes { // Two of them forward the command.
		if text := shardy(x, root, 4, "token", "revoke", "--yes", "root"); !strings.Contains(text, "no valid admin") {
			t.Error(text)
		}
	}

	admin := c.login(anna, root)
	created := admin.page(anna, "/tokens", url.Values{"name": {"ci"}, "role": {"operator"}, "days": {"30"}})
	secret := regexp.MustCompile(`shardy_[A-Z2-7]+`).FindString(created)
	var streams []func() error
	for _, x := range []*node{lean, bert, anna} {
		stream, err := op.NewJobServiceClient(operatortest.Client(secret), "http://"+x.addr).WatchJobs(t.Context(), &operatorv1.WatchJobsRequest{})
		if c.Must(err); !stream.Receive() {
			t.Fatalf("%s refuses the new token: %v\n%s", x.name, stream.Err(), created)
		}
		defer stream.Close()
		streams = append(streams, func() error {
			for stream.Receive() {
			}
			return stream.Err()
		})
	}
	user := c.login(anna, secret)
	live, err := user.http.Get("http://" + bert.addr + "/live/jobs")
	if c.Must(err); live.StatusCode != http.StatusOK {
		t.Fatalf("live page: %s", live.Status)
	}
	defer live.Body.Close()
	for _, form := range []url.Values{nil, {"name": {"x"}, "role": {"admin"}}} {
		if got := user.page(bert, "/tokens", form); !strings.HasPrefix(got, "/tokens 403") {
			t.Errorf("an operator manages tokens: %.80s", got)
		}
	}
	if got := admin.page(bert, "/tokens", nil); !strings.Contains(got, "created by root") || strings.Contains(got, secret) {
		t.Errorf("the list of tokens: %s", got)
	}

	shardy(lean, root, 0, "token", "revoke", "--yes", "ci")
	for _, ended := range streams {
		if err := ended(); client.Reason(err) != "TOKEN_REVOKED" {
			t.Errorf("a stream ended with %v", err)
		}
	}
	_, err = io.Copy(io.Discard, live.Body)
	c.Must(err)
	successor := shardy(bert, root, 0, "token", "create", "ci", "--role", "admin")
	for _, x := range c.nodes {
		shardy(x, secret, 4, "status")
		shardy(x, successor, 0, "token", "list")
		if got := user.page(x, "/jobs", nil); !strings.HasPrefix(got, "/login 200") {
			t.Errorf("%s continues the session of a revoked token: %.80s", x.name, got)
		}
	}

	if got := c.login(bert, successor).page(bert, "/tokens/revoke", url.Values{"name": {"root"}, "reason": {"bootstrap"}}); !strings.Contains(got, "root is revoked") {
		t.Errorf("revoking on the dashboard: %s", got)
	}
	c.Must(anna.Stop(t.Context()))
	c.startNode(anna)
	if text := shardy(anna, root, 4, "status"); !strings.Contains(text, "revoked") {
		t.Errorf("after a restart: %s", text)
	}
	c.stopAndCheck()
}
