// Package mirror holds the rules for a worker's downloads of modules and shared data: which URLs of mirrors are valid,
// which addresses a worker may contact, and which source it prefers. It also counts the bytes of a worker's requests,
// for its monthly data limit (traffic.go).
//
// A worker trusts neither a mirror nor the operator who names it. The caller verifies all content by its hash.
//
// This package is not offered to other programs, and may change in any release.
package mirror

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
)

const (
	// Path precedes the hash of a blob, both at a mirror and at the orchestrator that fills it.
	Path = "/mirror/"
	// Max is the largest number of mirrors.
	Max = 4

	maxURLBytes = 256
)

// urlPattern also excludes every character that has a meaning in a Content-Security-Policy.
var urlPattern = regexp.MustCompile(`^https?://[\w.-]+(:\d{1,5})?(/[\w~-][\w.~-]*)*$`)

// Check returns an error unless urls is a valid list of mirrors. The error does not quote a URL, which
// may contain a password.
func Check(urls []string) error {
	if len(urls) > Max {
		return fmt.Errorf("%d mirrors exceed the limit of %d", len(urls), Max)
	}
	for i, text := range urls {
		if err := checkURL(text); err != nil {
			return fmt.Errorf("mirror %d: %w", i+1, err)
		}
	}
	return nil
}

func checkURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || len(text) > maxURLBytes || !urlPattern.MatchString(text) {
		return fmt.Errorf("want https://HOST[:PORT][/PATH] in at most %d bytes, without a password or a query", maxURLBytes)
	}
	if ip := literalAddress(u.Hostname()); u.Scheme == "http" && (!ip.IsValid() || isPublic(ip)) {
		return errors.New("want https, because workers accept http only for a private IP address")
	}
	return nil
}

// literalAddress returns the address of a host that needs no DNS lookup, or else the zero value.
func literalAddress(host string) netip.Addr {
	if host == "localhost" {
		host = "127.0.0.1"
	}
	ip, _ := netip.ParseAddr(host)
	return ip
}
