package single

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

const deployDir = "../../../../docs/deploy"

// A proxied is a deployment as docs/how-to/deploy.md sets it up: an orchestrator with tokens behind nginx.
type proxied struct {
	*site.Site
	url, token string
	plainURL   string       // of port 80
	env        []string     // makes the shardy command use the proxy
	anonymous  *http.Client // uses HTTP/2
	admin      *http.Client // also sends the token
}

// TestBehindNginx runs the configuration files of docs/deploy.
func TestBehindNginx(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.NeedExtra(t, soaktest.Programs("nginx"))
	p := startProxied(t)
	p.AwaitAdmitted(p.StartWorker("a", p.url), p.StartWorker("b", p.url))

	if r := p.ShardyEnv(p.env, "example", "run", "primes"); r.Code != 0 {
		t.Fatalf("example run: exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
	}
	p.checkPort80()
	p.checkLargeUpload()
	p.checkJobStream()
	p.checkDashboard()
	p.checkRoutesWithoutToken()
	if log := strings.Join(p.Group.LastLines("orchestrator", 10000), "\n"); strings.Contains(log, "X-Forwarded-For") {
		t.Errorf("the orchestrator cannot use the proxy's header:\n%s", log)
	}
	p.checkTicketsAreNotLogged()
}

// checkTicketsAreNotLogged stops the orchestrator, so that nginx has errors to log.
func (p *proxied) checkTicketsAreNotLogged() {
	p.Stop()
	p.get(p.anonymous, "/blob/00?ticket=hunter2")
	p.get(p.anonymous, "/healthz?harmless")
	names, err := filepath.Glob(filepath.Join(p.LogDir, "*.log"))
	p.Must(err)
	var logs []byte
	for _, name := range names {
		data, err := os.ReadFile(name)
		p.Must(err)
		logs = append(logs, data...)
	}
	if bytes.Contains(logs, []byte("hunter2")) || !bytes.Contains(logs, []byte("?harmless")) {
		p.Errorf("the logs have the ticket, or lack the other request's error:\n%s", logs)
	}
}

func startProxied(t *testing.T) *proxied {
	s := site.New(t, site.QuickPolicy())
	tokens := filepath.Join(s.LogDir, "tokens.json")
	var created struct{ Secret string }
	s.RunJSON(0, "token", "create", "root", "--role", "admin", "--file", tokens).JSON(t, &created)
	s.Flags = append(s.Flags, "--config", deployDir+"/serve.json", "--tokens", tokens)
	s.Start()

	// The test server of net/http has a certificate for 127.0.0.1, and a client that trusts it.
	source := httptest.NewUnstartedServer(nil)
	source.EnableHTTP2 = true
	source.StartTLS()
	t.Cleanup(source.Close)
	addr := site.FreeAddress(t)
	plain := site.FreeAddress(t)
	certificate := startNginx(s, "nginx.conf", addr, source.TLS.Certificates[0], "127.0.0.1:7420", s.Addr,
		"listen 80", "listen "+plain, "/var/www/html", s.LogDir)
	p := &proxied{Site: s, url: "https://" + addr, plainURL: "http://" + plain, token: created.Secret, anonymous: source.Client()}
	t.Setenv("SSL_CERT_FILE", certificate) // The workers and commands inherit it.
	p.env = []string{"SHARDY_ADDRESS=" + p.url, "SHARDY_TOKEN=" + p.token}
	p.admin = &http.Client{Transport: bearer{p.anonymous.Transport, p.token}}
	direct := &http.Transport{}
	t.Cleanup(direct.CloseIdleConnections)
	s.UseHTTPClient(&http.Client{Transport: bearer{direct, p.token}})
	s.Poll("nginx forwards requests", func() bool {
		res, err := p.anonymous.Get(p.url + "/readyz")
		return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
	})
	return p
}

type bearer struct {
	next  http.RoundTripper
	token string
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.token)
	return b.next.RoundTrip(r)
}

// startNginx runs a file of docs/deploy with other addresses and paths, and returns the path of the certificate.
// replace holds further pairs of old and new text.
func startNginx(s *site.Site, file, addr string, pair tls.Certificate, replace ...string) string {
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	s.Must(err)
	certificate := s.WriteFile("fullchain.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}))
	server, err := os.ReadFile(filepath.Join(deployDir, file))
	s.Must(err)
	live := string(regexp.MustCompile(`/etc/letsencrypt/live/.*/`).Find(server))
	config := `daemon off; master_process off; pid nginx.pid; events {}
http {
	client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
	access_log off;
`
	replace = append(replace, "listen 443", "listen "+addr, "/var/log/nginx/", "access-", live+"fullchain.pem", certificate,
		live+"privkey.pem", s.WriteFile("privkey.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	config += strings.NewReplacer(replace...).Replace(string(server)) + "}\n"

	nginx := exec.CommandContext(s.Context(), "nginx", "-p", s.LogDir, "-e", filepath.Join(s.LogDir, "nginx.log"), "-c", s.WriteFile("nginx.conf", []byte(config)))
	s.Must(nginx.Start())
	s.Cleanup(func() { _ = nginx.Wait() }) // The end of the test kills it.
	return certificate
}

// checkPort80 checks that browsers are redirected, API clients are refused, and certbot can still renew.
func (p *proxied) checkPort80() {
	const challenge = "/.well-known/acme-challenge/a"
	p.Must(os.MkdirAll(filepath.Dir(p.LogDir+challenge), 0o700))
	p.Must(os.WriteFile(p.LogDir+challenge, nil, 0o600))
	for _, c := range []struct {
		client                 *http.Client
		method, path, location string
		status                 int
	}{
		{client: p.anonymous, method: "GET", path: "/join?a=b", status: 308, location: "https://shardy.example/join?a=b"},
		{client: p.anonymous, method: "GET", path: challenge, status: 200},
		{client: p.anonymous, method: "POST", path: "/login", status: 400},
		{client: p.admin, method: "GET", path: "/metrics", status: 400},
	} {
		req, err := http.NewRequestWithContext(p.Context(), c.method, p.plainURL+c.path, nil)
		p.Must(err)
		res, err := c.client.Transport.RoundTrip(req)
		p.Must(err)
		p.Must(res.Body.Close())
		if location := res.Header.Get("Location"); res.StatusCode != c.status || location != c.location {
			p.Errorf("%s %s: status %d and location %q, want %d and %q", c.method, c.path, res.StatusCode, location, c.status, c.location)
		}
	}
}

// checkLargeUpload sends a blob of 14 MiB as JSON over HTTP/1.1, and downloads it again.
func (p *proxied) checkLargeUpload() {
	data := make([]byte, 14<<20)
	rand.Read(data)
	transport := p.anonymous.Transport.(*http.Transport).Clone()
	transport.ForceAttemptHTTP2, transport.TLSClientConfig.NextProtos, transport.TLSNextProto = false, nil, nil
	defer transport.CloseIdleConnections()
	modules := operatorv1connect.NewModuleServiceClient(&http.Client{Transport: bearer{transport, p.token}}, p.url, connect.WithProtoJSON())
	put, err := modules.PutBlob(p.Context(), &operatorv1.PutBlobRequest{Data: data})
	p.Must(err)
	if status, got := p.get(p.admin, fmt.Sprintf("/blob/%x", put.GetRef().GetSha256())); !bytes.Equal(got, data) {
		p.Errorf("the download has status %d and %d bytes, want the %d that were uploaded", status, len(got), len(data))
	}
}

// checkJobStream checks that RunJobs answers while the request is still open, in both protocols.
func (p *proxied) checkJobStream() {
	primes := p.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	for name, options := range map[string][]connect.ClientOption{"grpc": {connect.WithGRPC()}, "connect": nil} {
		stream, err := operatorv1connect.NewJobStreamServiceClient(p.admin, p.url, options...).RunJobs(p.Context())
		p.Must(err)
		for _, job := range site.NewSubmitRequest(primes, name, site.SmallTasks(site.Rand(p.T), 2), nil).Jobs {
			p.Must(stream.Send(&operatorv1.RunJobsRequest{Jobs: []*operatorv1.NewJob{job}}))
			res := new(operatorv1.RunJobsResponse)
			for len(res.Ended) == 0 {
				res, err = stream.Receive()
				p.Must(err)
			}
			if state := res.Ended[0].GetUpdate().GetState(); state != operatorv1.JobState_JOB_STATE_VERIFIED {
				p.Errorf("%s: the job is %s", name, state)
			}
		}
		p.Must(stream.CloseRequest())
		for err == nil {
			_, err = stream.Receive()
		}
		if !errors.Is(err, io.EOF) {
			p.Errorf("%s: the call ends with %v", name, err)
		}
	}
}

// logIn returns a client that has logged in to the dashboard as a browser does.
func logIn(s *site.Site, transport http.RoundTripper, origin, token string) *http.Client {
	jar, err := cookiejar.New(nil)
	s.Must(err)
	browser := &http.Client{Transport: transport, Jar: jar}
	login, err := http.NewRequestWithContext(s.Context(), http.MethodPost, origin+"/login", strings.NewReader(url.Values{"token": {token}}.Encode()))
	s.Must(err)
	login.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Origin": {origin}}
	res, err := browser.Do(login)
	s.Must(err)
	s.Must(res.Body.Close())
	return browser
}

// checkDashboard reads the first update of a live page.
func (p *proxied) checkDashboard() {
	browser := logIn(p.Site, p.anonymous.Transport, p.url, p.token)
	live, err := browser.Get(p.url + "/live/jobs")
	p.Must(err)
	defer live.Body.Close()
	if _, err := bufio.NewReader(live.Body).ReadString('\n'); err != nil || !strings.HasPrefix(live.Header.Get("Content-Type"), "text/event-stream") {
		p.Errorf("the live page after the login: %s, %v", live.Status, err)
	}
}

// checkRoutesWithoutToken checks the table of open routes in docs/how-to/deploy.md.
func (p *proxied) checkRoutesWithoutToken() {
	p.Poll("a checkpoint is signed", func() bool {
		status, _ := p.get(p.anonymous, "/checkpoint")
		return status == http.StatusOK
	})
	for path, want := range map[string]int{
		"/healthz": http.StatusOK, "/readyz": http.StatusOK, "/join": http.StatusOK, "/login": http.StatusOK,
		"/metrics": http.StatusUnauthorized, "/api/pipelines/x/output": http.StatusUnauthorized,
		"/shardy.operator.v1.SystemService/GetStatus?encoding=json&message=%7B%7D": http.StatusUnauthorized,
	} {
		if status, body := p.get(p.anonymous, path); status != want {
			p.Errorf("GET %s: status %d, want %d: %.200s", path, status, want, body)
		}
	}
	if _, body := p.get(p.anonymous, "/jobs"); !bytes.Contains(body, []byte(`name="token"`)) {
		p.Errorf("GET /jobs does not ask for a token: %.200s", body)
	}
	var status struct{ Version string }
	if _, body := p.get(p.admin, "/shardy.operator.v1.SystemService/GetStatus?encoding=json&message=%7B%7D"); json.Unmarshal(body, &status) != nil || status.Version == "" {
		p.Errorf("GetStatus with a token: %.200s", body)
	}
}

func (p *proxied) get(client *http.Client, path string) (status int, body []byte) {
	res, err := client.Get(p.url + path)
	p.Must(err)
	defer res.Body.Close()
	body, err = io.ReadAll(res.Body)
	p.Must(err)
	return res.StatusCode, body
}
