// Package autotls serves HTTPS for one domain, with a certificate that it obtains and renews through ACME.
//
// The certificate is ordered in the background, never by a client's handshake, and is stored in a directory. The server
// therefore starts and keeps serving while the authority is unavailable.
//
// The protocol is left to acmez, the library below CertMagic. CertMagic itself has a fixed schedule of retries, which
// ignores Retry-After, never slows to one a day, and gives up on a first certificate after 30 days.
//
// The server asks the authority when to renew (RFC 9773), by default every six hours, and thus also replaces a revoked
// certificate. Without such advice, it renews after two thirds of the lifetime, or after half of a lifetime below ten
// days. The pause after a failed order doubles each time:
//
//	failure                                first pause   longest pause
//	the authority is unavailable           1 second      1 hour
//	it refuses the account or the order    1 second      1 day
//	a challenge or the issuance fails      15 minutes    1 day
//
// The pause is up to 36 hours if the authority asks for that, or if a new certificate is already due by the host's
// clock.
package autotls

import (
	"fmt"
	"net"
	"net/url"
	"regexp"
)

// These are the defaults of the flags for Config's fields.
const (
	DefaultDirectory   = "https://acme-v02.api.letsencrypt.org/directory"
	DefaultHTTPListen  = ":80"
	DefaultHTTPSListen = ":443"
)

// Config names a domain and its authority. All fields are required.
type Config struct {
	// Name is the domain.
	Name string
	// Directory is the URL of the authority's ACME directory.
	Directory string
	// HTTPListen and HTTPSListen are the addresses at which connections to the domain's ports 80 and 443 arrive.
	HTTPListen, HTTPSListen string
}

const maxNameBytes = 253

// The last label begins with a letter, which excludes IP addresses.
var domainName = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z][a-z0-9-]{0,61}[a-z0-9]$`)

// CheckName returns an error that completes a sentence about a flag, unless name has the form of a public host name.
func CheckName(name string) error {
	if len(name) > maxNameBytes || !domainName.MatchString(name) {
		return fmt.Errorf("%q: want a host name such as shardy.example, in lower-case ASCII and without a scheme or port", name)
	}
	return nil
}

// Validate returns an error for the first invalid value.
func (c Config) Validate() error {
	if err := CheckName(c.Name); err != nil {
		return fmt.Errorf("--domain %w", err)
	}
	if u, err := url.Parse(c.Directory); err != nil || u.Scheme != "https" || u.Host == "" {
		return fmt.Errorf("--acme-directory %q: want a URL that begins with https://", c.Directory)
	}
	if _, _, err := net.SplitHostPort(c.HTTPListen); err != nil {
		return fmt.Errorf("--http-listen %q: want host:port or :port", c.HTTPListen)
	}
	if _, _, err := net.SplitHostPort(c.HTTPSListen); err != nil {
		return fmt.Errorf("--https-listen %q: want host:port or :port", c.HTTPSListen)
	}
	return nil
}
