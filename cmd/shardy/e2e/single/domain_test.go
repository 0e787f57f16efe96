package single

import (
	"crypto/tls"
	"crypto/x509"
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

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

const testDomain = "shardy.example"

// A domainSite is an orchestrator with --domain, whose authority is Pebble on loopback.
type domainSite struct {
	*site.Site
	plain, secure, authority, dns string // addresses
	roots                         *x509.CertPool
	client                        *http.Transport // trusts roots
}

func newDomainSite(t *testing.T) *domainSite {
	soaktest.SkipShort(t)
	soaktest.NeedExtra(t, soaktest.Programs("pebble", "pebble-challtestsrv", "openssl"))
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

	d.background("pebble-challtestsrv -http01= -https01= -tlsalpn01= -defaultIPv6= -dns01 " + d.dns +
		" -management " + site.FreeAddress(t))
	d.Poll("the DNS server listens", func() bool {
		conn, err := net.Dial("tcp", d.dns)
		return err == nil && conn.Close() == nil
	})
	tokens := filepath.Join(d.LogDir, "tokens.json")
	d.RunJSON(0, "token", "create", "root", "--role", "admin", "--file", tokens)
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
	management := site.FreeAddress(d.T)
	_, port, _ := net.SplitHostPort(challenged)
	config := d.WriteFile("pebble.json", fmt.Appendf(nil, `{"pebble": {"listenAddress": %q, "managementListenAddress": %q,
		"certificate": "ca.pem", "privateKey": "ca.key", "httpPort": %s, "certificateValidityPeriod": %d}}`,
		d.authority, management, port, lifetime/time.Second))
	stop = d.background("pebble -config " + config + " -dnsserver " + d.dns)
	d.Poll("Pebble serves its root", func() bool {
		_, root := d.request("GET", "https://"+management+"/roots/0")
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
	if left <= 0 || left > first.NotAfter.Sub(first.NotBefore)/2 {
		t.Errorf("the certificate was renewed %s before its end", left)
	}

	stop()
	d.awaitLogged("orchestrator", "cannot register with the authority")
	if !d.awaitCertificate(nil).Equal(second) {
		t.Error("the failed renewal has replaced the certificate")
	}
	d.startAuthority(time.Hour, d.plain)
	d.awaitCertificate(second)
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
