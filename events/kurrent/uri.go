package kurrent

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// ErrURI is returned for an invalid connection string. The error text never quotes the string,
// because any part of it may be a password.
var ErrURI = errors.New("malformed connection string")

// settings maps each key that a connection string may have to a check of its value. These checks
// run before the client library's own, because the library logs unknown keys and ignores an invalid
// deadline.
var settings = map[string]func(value string) error{
	"tls":                  oneOf("true", "false"),
	"tlsverifycert":        oneOf("true", "false"),
	"tlscafile":            readable,
	"usercertfile":         readable,
	"userkeyfile":          readable,
	"nodepreference":       oneOf("leader", "follower", "random", "readonlyreplica"),
	"gossiptimeout":        within(1, 3600),
	"discoveryinterval":    within(1, 3_600_000),
	"maxdiscoverattempts":  within(1, 1_000_000),
	"keepaliveinterval":    orOff(within(10_000, 3_600_000)),
	"keepalivetimeout":     orOff(within(100, 3_600_000)),
	"defaultdeadline":      within(100, 600_000),
	"connectionname":       func(string) error { return nil },
	"throwonappendfailure": oneOf("true", "false"),
}

// ignoredSettings are meaningful only to other clients.
var ignoredSettings = map[string]bool{"connectionname": true, "throwonappendfailure": true}

// parseURI parses a connection string. The scheme kurrentdb is a synonym for esdb.
func parseURI(uri string) (*esdb.Configuration, error) {
	scheme, rest, ok := strings.Cut(uri, "://")
	if !ok {
		return nil, fmt.Errorf("%w: want esdb://[user:password@]host[:port]", ErrURI)
	}
	switch strings.ToLower(scheme) {
	case "esdb", "kurrentdb", "kurrent":
		scheme = "esdb"
	case "esdb+discover", "kurrentdb+discover", "kurrent+discover":
		scheme = "esdb+discover"
	default:
		return nil, fmt.Errorf("%w: the scheme must be esdb, esdb+discover, kurrentdb or kurrentdb+discover", ErrURI)
	}
	rest, caFile, err := checkSettings(rest)
	if err != nil {
		return nil, err
	}
	cfg, err := esdb.ParseConnectionString(scheme + "://" + rest)
	if err != nil {
		return nil, fmt.Errorf("%w: want esdb://[user:password@]host[:port][,host[:port]][?setting=value&...], reserved characters escaped", ErrURI)
	}
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("%w: userCertFile and userKeyFile must be set together", ErrURI)
	}
	cfg.Logger = nil
	if caFile == "" {
		return cfg, nil
	}
	pem, err := written.PEM(caFile)
	if err != nil {
		return nil, fmt.Errorf("%w: setting tlsCaFile: %w", ErrURI, err)
	}
	cfg.RootCAs = x509.NewCertPool()
	if !cfg.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%w: setting tlsCaFile: the file has no certificate in PEM format", ErrURI)
	}
	return cfg, nil
}

// checkSettings validates the settings in the part of a connection string after the scheme, and
// returns that part without the ignored settings. It returns tlsCaFile separately, because the client
// library would read a file of any size.
func checkSettings(rest string) (_, caFile string, _ error) {
	if strings.Contains(rest, "#") {
		return "", "", fmt.Errorf("%w: it contains an unescaped #", ErrURI)
	}
	hosts, query, _ := strings.Cut(rest, "?")
	values, err := url.ParseQuery(query)
	if err != nil {
		return "", "", fmt.Errorf("%w: settings must have the form key=value", ErrURI)
	}
	for key, vs := range values {
		check, ok := settings[strings.ToLower(key)]
		if !ok || len(vs) != 1 {
			return "", "", fmt.Errorf("%w: a setting is unknown or given twice", ErrURI)
		}
		if err := check(vs[0]); err != nil {
			return "", "", fmt.Errorf("%w: setting %s: %w", ErrURI, key, err)
		}
		if strings.EqualFold(key, "tlsCaFile") {
			caFile = vs[0]
			delete(values, key)
		}
		if ignoredSettings[strings.ToLower(key)] {
			delete(values, key)
		}
	}
	if len(values) == 0 {
		return hosts, caFile, nil
	}
	return hosts + "?" + values.Encode(), caFile, nil
}

func oneOf(words ...string) func(string) error {
	return func(v string) error {
		for _, w := range words {
			if strings.EqualFold(v, w) {
				return nil
			}
		}
		return fmt.Errorf("want %s", strings.Join(words, " or "))
	}
}

func within(low, high int) func(string) error {
	return func(v string) error {
		if n, err := strconv.Atoi(v); err != nil || n < low || n > high {
			return fmt.Errorf("want a number from %d to %d", low, high)
		}
		return nil
	}
}

func orOff(check func(string) error) func(string) error {
	return func(v string) error {
		if v == "-1" {
			return nil
		}
		return check(v)
	}
}

func readable(path string) error {
	_, err := os.Stat(path)
	return err
}
