package cmdline

import (
	"net/url"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/safetext"
)

// maxAddresses is the maximum length of an address list.
const maxAddresses = 64

// CleanAddresses applies [CleanAddress] to each address in a comma-separated list and removes
// duplicates.
func CleanAddresses(text string) ([]string, error) {
	var all []string
	for part := range strings.SplitSeq(text, ",") {
		at, err := CleanAddress(strings.TrimSpace(part))
		// If a password contains a comma, the split has cut it in two, and the error for one part
		// would reveal half of it. Report the whole list with its passwords hidden instead.
		if hidden := safetext.RedactPasswords(text); err != nil && hidden != text {
			return nil, Usagef("invalid address %q: want http://host:port, with reserved characters escaped", hidden)
		}
		if err != nil {
			return nil, err
		}
		if !slices.Contains(all, at) {
			all = append(all, at)
		}
	}
	if len(all) > maxAddresses {
		return nil, Usagef("too many addresses: got %d, the maximum is %d", len(all), maxAddresses)
	}
	return all, nil
}

// CleanAddress validates an API address, given as a URL or as host:port, and returns it as a URL.
func CleanAddress(s string) (string, error) {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	u, err := url.Parse(s)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", Usagef("invalid address %q: want http://host:port", safetext.RedactPasswords(s))
	}
	return strings.TrimSuffix(s, "/"), nil
}
