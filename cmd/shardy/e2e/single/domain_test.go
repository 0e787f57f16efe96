package single

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

const testDomain = "shardy.example"

// A domainSite is an orchestrator with --domain, whose authority is Pebble on loopback.
type domainSite struct {
	*site.Site
	plain, secure, authority, dns string // addresses
	management                    string // the address at which the authority is controlled
	token                         string // an admin's
	roots                         *x509.CertPool
	client                        *http.Transport // trusts roots
}

// checkPebble recognises the releases with renewal information by a flag that earlier ones lack.
func checkPebble() error {
	help, _ := exec.Command("pebble-challtestsrv", "-help").CombinedOutput()
	if !strings.Contains(string(help), "-dnsserver") {
		return errors.New("the installed Pebble is too old; .ci/tools.sh names a suitable version")
	}
	return nil
}

func newDomainSite(t *testing.T) *domainSite {
	soaktest.SkipShort(t)
	soaktest.NeedExtra(t, soaktest.Programs("pebble", "pebble-challtestsrv", "openssl"), checkPebble())
	d := &domainSite{Site: site.New(t, site.QuickPolicy()), roots: x509.NewCertPool()}
	for _, address := range []*string{&d.plain, &d.secure, &d.authority, &d.dns} {
		*address = site.FreeAddress(t)
	}
	d.client = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: d.roots, ServerName: testDomain}, DisableKeepAlives: true}
	d.Must(d.command("openssl req -x509 -newkey ed25519 -nodes -subj /CN=pebble -keyout ca.key -out ca.pem " +
		"-addext subjectAltName=IP:127.0.0.1,DNS:" + testDomain).Run())
	own, err := os.ReadFile(filepath.Join(d.LogDir, "ca.pem"))
	d.Must(err)
	d.roots.AppendCertsFromPEM(own)
	t.Setenv("SSL_CERT_FILE", filepath.Join(d.LogDir, "ca.pem"))
	t.Setenv("PEBBLE_VA_NOSLEEP", "1")

	d.background("pebble-challtestsrv -http01= -https01= -tlsalpn01= -doh= -defaultIPv6= -dnsserver " + d.dns +
		" -management " + site.FreeAddress(t))
	d.Poll("the DNS server listens", func() bool {
		conn, err := net.Dial("tcp", d.dns)
		return err == nil && conn.Close() == nil
	})
	tokens := filepath.Join(d.LogDir, "tokens.json")
	d.token = strings.TrimSpace(d.MustRun("token", "create", "root", "--role", "admin", "--file", tokens).Out)
	d.Flags = append(d.Flags, "--tokens", tokens, "--domain", testDomain, "--acme-directory", "https://"+d.authority+"/dir",
		"--http-listen", d.plain, "--https-listen", d.secure)
	return d
}

func (d *domainSite) command(line string) *exec.Cmd {
	words := strings.Fields(line)
	cmd := exec.CommandContext(d.Context(), words[0], words[1:]...)
	cmd.Dir = d.LogDir
	return cmd
}

func (d *domainSite) background(line string) (stop func()) {
	cmd := d.command(line)
	output, err := os.Create(filepath.Join(d.LogDir, cmd.Args[0]+".log"))
	d.Must(err)
	defer output.Close()
	cmd.Stdout = output
	d.Must(cmd.Start())
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	d.Cleanup(stop)
	return stop
}

// startAuthority starts Pebble with a new root and no accounts. It sends its challenges to the address challenged.
func (d *domainSite) startAuthority(lifetime time.Duration, challenged string) (stop func()) {
	d.management = site.FreeAddress(d.T)
	_, port, _ := net.SplitHostPort(challenged)
	config := d.WriteFile("pebble.json", fmt.Appendf(nil, `{"pebble": {"listenAddress": %q, "managementListenAddress": %q,
		"certificate": "ca.pem", "privateKey": "ca.key", "httpPort": %s, "profiles": {"default": {"validityPeriod": %d}}}}`,
		d.authority, d.management, port, lifetime/time.Second))
	stop = d.background("pebble -config " + config + " -dnsserver " + d.dns)
	d.Poll("Pebble serves its root", func() bool {
		_, root := d.request("GET", "https://"+d.management+"/roots/0")
		return d.roots.AppendCertsFromPEM([]byte(root))
	})
	return stop
}

// request returns an empty response if there is none.
func (d *domainSite) request(method, url string) (*http.Response, string) {
	req, err := http.NewRequestWithContext(d.Context(), method, url, nil)
	d.Must(err)
	res, err := d.client.RoundTrip(req)
	if err != nil {
		return new(http.Response), err.Error()
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	d.Must(err)
	return res, string(body)
}

// awaitCertificate waits until a request succeeds with a valid certificate other than old.
func (d *domainSite) awaitCertificate(old *x509.Certificate) *x509.Certificate {
	var res *http.Response
	d.Poll("a new certificate is served", func() bool {
		res, _ = d.request("GET", "https://"+d.secure+"/readyz")
		return res.StatusCode == http.StatusOK && !res.TLS.PeerCertificates[0].Equal(old)
	})
	return res.TLS.PeerCertificates[0]
}

func (d *domainSite) awaitLogged(process, text string) {
	d.Poll(process+" logs "+text, func() bool {
		return strings.Contains(strings.Join(d.Group.LastLines(process, 100), "\n"), text)
	})
}

func TestDomainStartsWithoutAuthority(t *testing.T) {
	d := newDomainSite(t)
	d.Start()
	d.awaitLogged("orchestrator", "cannot register with the authority")
	stop := d.startAuthority(time.Hour, d.plain)
	first := d.awaitCertificate(nil)

	res, _ := d.request("GET", "http://"+d.plain+"/join?a=b")
	if got := res.Header.Get("Location"); got != "https://shardy.example/join?a=b" {
		t.Errorf("port 80 redirects to %q", got)
	}
	if res, _ := d.request("POST", "http://"+d.plain+"/login"); res.StatusCode != http.StatusBadRequest {
		t.Errorf("an unencrypted POST gets status %d", res.StatusCode)
	}
	if res, _ := d.request("GET", "https://"+d.secure+"/metrics"); res.StatusCode != http.StatusUnauthorized {
		t.Errorf("a request without a token gets status %d", res.StatusCode)
	}
	_, err := d.Group.Start("bare", "worker", "--server", d.plain, "--sandboxes", "1", "--state-dir", "none",
		"--key-file", filepath.Join(d.LogDir, "bare.key"))
	d.Must(err)
	d.awaitLogged("bare", "try the address https://")

	stop()
	d.Stop()
	d.Start()
	if !d.awaitCertificate(nil).Equal(first) {
		t.Error("the certificate has changed with the restart")
	}
}

func TestDomainRenewsCertificate(t *testing.T) {
	d := newDomainSite(t)
	t.Setenv("PEBBLE_AUTHZREUSE", "100") // The second order reuses the authorisation, and the third has a new account.
	stop := d.startAuthority(site.Scale(30*time.Second), d.plain)
	d.Start()
	first := d.awaitCertificate(nil)
	second := d.awaitCertificate(first)
	left := first.NotAfter.Sub(second.NotBefore)
	if left <= 0 || left > first.NotAfter.Sub(first.NotBefore)/2+time.Second { // Certificates have whole seconds.
		t.Errorf("the certificate was renewed %s before its end", left)
	}

	stop()
	d.awaitLogged("orchestrator", "cannot register with the authority")
	if !d.awaitCertificate(nil).Equal(second) {
		t.Error("the failed renewal has replaced the certificate")
	}
	d.checkWarning("was not renewed: cannot register with the authority")

	d.Poll("/readyz reports the expiry", func() bool {
		res, body := d.request("GET", d.URL()+"/readyz")
		return res.StatusCode == http.StatusServiceUnavailable && strings.Contains(body, "certificate expired")
	})
	d.checkWarning("certificate expired at")
	d.startAuthority(time.Hour, d.plain)
	d.awaitCertificate(second)
	d.Poll("the warning ends", func() bool { return !strings.Contains(d.MustRun("status", "--token", d.token).Out, "certificate") })
}

// checkWarning checks that the status and the dashboard's overview have the text.
func (d *domainSite) checkWarning(text string) {
	d.Helper()
	if out := d.MustRun("status", "--token", d.token).Out; !strings.Contains(out, text) {
		d.Errorf("the status lacks %q:\n%s", text, out)
	}
	res, err := logIn(d.Site, d.client, d.URL(), d.token).Get(d.URL())
	d.Must(err)
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	if !strings.Contains(string(page), text) {
		d.Errorf("the overview lacks %q: %s, %v", text, res.Status, err)
	}
}

// recall makes the authority advise the immediate renewal of a certificate.
func (d *domainSite) recall(c *x509.Certificate) {
	body, err := json.Marshal(map[string]string{
		"Certificate": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})),
		"ARIResponse": `{"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}}`,
	})
	d.Must(err)
	res, err := (&http.Client{Transport: d.client}).Post("https://"+d.management+"/set-renewal-info/", "application/json", bytes.NewReader(body))
	d.Must(err)
	d.Must(res.Body.Close())
}

func TestDomainRenewsEarlyOnAdvice(t *testing.T) {
	d := newDomainSite(t)
	d.startAuthority(90*24*time.Hour, d.plain)
	d.Start()
	first := d.awaitCertificate(nil)
	d.Stop()
	d.recall(first)
	d.Start()
	second := d.awaitCertificate(first)
	d.awaitLogged("pebble", "is a replacement of")

	// A new account may not name the certificate as its predecessor.
	d.Stop()
	d.recall(second)
	d.Must(os.Remove(filepath.Join(d.Dir, "acme.key")))
	d.Start()
	d.awaitCertificate(second)
}

func TestStatusWarnsBeforeCertificateFileExpires(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.Need(t, soaktest.Programs("openssl"))
	d := &domainSite{Site: site.New(t, site.QuickPolicy())}
	d.Must(d.command("openssl req -x509 -newkey ed25519 -nodes -subj /CN=a -days 1 -keyout a.key -out a.pem " +
		"-addext subjectAltName=IP:127.0.0.1").Run())
	file := filepath.Join(d.LogDir, "a.pem")
	d.Flags = append(d.Flags, "--tls-cert", file, "--tls-key", filepath.Join(d.LogDir, "a.key"))
	d.Start()
	r := site.Command(t, []string{"SSL_CERT_FILE=" + file}, "status", "--address", "https://"+d.Addr)
	if !strings.Contains(r.Out, "--tls-cert expires at") {
		t.Errorf("the status has no warning: %+v", r)
	}
}

func TestDomainExplainsFailedChallenge(t *testing.T) {
	d := newDomainSite(t)
	d.startAuthority(time.Hour, site.FreeAddress(t))
	d.Start()
	d.awaitLogged("orchestrator", "port 80 is open")
	if _, body := d.request("GET", "http://"+d.plain); !strings.Contains(body, "connection refused") {
		t.Errorf("port 80 does not tell this host the authority's reason: %s", body)
	}
}

func TestDomainRefusesUnsafeSettings(t *testing.T) {
	d := newDomainSite(t)
	args, _ := d.ServeArgs()
	for flags, want := range map[string]string{
		"--tokens=":                  "requires --tokens",
		"--data-dir=":                "requires --data-dir",
		"--listen=:443":              "--https-listen",
		"--tls-cert=a --tls-key=b":   "remove --tls-cert",
		"--domain=https://a.example": "without a scheme",
	} {
		r := d.Shardy(slices.Concat(args, strings.Fields(flags), []string{"--print-config"})...)
		if r.Code == 0 || !strings.Contains(r.ErrOut, want) {
			t.Errorf("%s: exit %d, %q, want %q", flags, r.Code, r.ErrOut, want)
		}
	}
}
