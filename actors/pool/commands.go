package pool

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const lowerAlphanumeric = "abcdefghijklmnopqrstuvwxyz0123456789"

// CheckName returns an error unless name is a valid name for a pool. The error does not quote the name, which may
// be an invitation that was given in its place.
func CheckName(name string) error {
	if name == "" || len(name) > MaxName || strings.Trim(name, lowerAlphanumeric+"-_") != "" || name[0] == '-' ||
		name[0] == '_' {
		return malformed("a pool's name must have 1 to %d lower-case letters, digits, '-' and '_', and begin with a letter or a digit", MaxName)
	}
	return nil
}

// newSettings returns settings in their recorded form, in which the tenants are sorted and distinct.
func newSettings(s *eventv1.PoolSettings) (*eventv1.PoolSettings, error) {
	if s.GetNoSample() && !s.GetIndependent() {
		return nil, malformed("no_sample requires independent, because only the sample detects members that collude")
	}
	tenants := s.GetTenants()
	if len(tenants) > MaxTenants {
		return nil, malformed("tenants: want at most %d, got %d", MaxTenants, len(tenants))
	}
	for _, t := range tenants {
		if t == "" || len(t) > MaxName || !utf8.ValidString(t) {
			return nil, malformed("tenants: a name must have 1 to %d bytes of UTF-8", MaxName)
		}
	}
	return &eventv1.PoolSettings{
		Independent: s.GetIndependent(), Exclusive: s.GetExclusive(), NoSample: s.GetNoSample(),
		Tenants: slices.Compact(slices.Sorted(slices.Values(tenants))),
	}, nil
}

func checkTexts(texts ...string) error {
	for _, s := range texts {
		if len(s) > MaxText || !utf8.ValidString(s) {
			return malformed("by, reason and note: want at most %d bytes of UTF-8", MaxText)
		}
	}
	return nil
}

func workerKey(key []byte) ([32]byte, error) {
	if len(key) != 32 {
		return [32]byte{}, malformed("worker: want a key of 32 bytes, got %d", len(key))
	}
	return [32]byte(key), nil
}

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}
