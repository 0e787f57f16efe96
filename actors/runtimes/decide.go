package runtimes

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrInvalid is returned for a runtime that is malformed or exceeds a limit.
var ErrInvalid = errors.New("invalid runtime")

// These are the limits of a deployment's runtimes.
const (
	MaxRuntimes = 32
	MaxShared   = 16   // blobs of one runtime; a job needs the rest of its limit for its own code
	MaxProvides = 2000 // module names of one runtime
)

var (
	validName = regexp.MustCompile(`^[a-z][a-z0-9._-]{0,63}$`)
	validWord = regexp.MustCompile(`^[\w.+-]{1,64}$`)
)

// Decide registers a runtime, unless an equal one is registered.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	c := cmd.GetAddRuntime()
	if c == nil {
		return actors.Decision{}, fmt.Errorf("runtimes: %w: %T", actors.ErrUnknownCommand, cmd.GetKind())
	}
	if err := Check(c.Runtime); err != nil {
		return actors.Decision{}, err
	}
	switch old := s.Find(c.Runtime.Name); {
	case old == nil && len(s.Runtimes) >= MaxRuntimes:
		return actors.Decision{}, fmt.Errorf("%w: the deployment already has %d runtimes: replace one of them",
			ErrInvalid, MaxRuntimes)
	case proto.Equal(old, c.Runtime):
		return actors.Decision{}, nil
	}
	return actors.Decision{Facts: []events.Fact{&eventv1.RuntimeAdded{Runtime: c.Runtime}}}, nil
}

// Check returns ErrInvalid for a runtime that Decide would refuse in any state.
func Check(r *eventv1.Runtime) error {
	invalid := func(format string, args ...any) error {
		return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
	}
	switch {
	case !validName.MatchString(r.GetName()):
		return invalid("name %.80q: want a lower-case letter and up to 63 more letters, digits, '.', '_' or '-'", r.GetName())
	case !validWord.MatchString(r.Version):
		return invalid("version %.80q: want 1 to 64 letters, digits, '.', '_', '+' or '-'", r.Version)
	case r.Protocol == 0 || r.FuelLimit == 0:
		return invalid("protocol and fuel_limit must not be 0")
	case len(r.Module) != sha256.Size:
		return invalid("module: want %d bytes, got %d", sha256.Size, len(r.Module))
	case len(r.Shared) > MaxShared:
		return invalid("%d shared blobs exceed the limit of %d", len(r.Shared), MaxShared)
	case slices.ContainsFunc(r.Shared, func(b *eventv1.BlobRef) bool { return len(b.GetSha256()) != sha256.Size }):
		return invalid("shared: each sha256 must have %d bytes", sha256.Size)
	case len(r.Provides) > MaxProvides:
		return invalid("provides: %d names exceed the limit of %d", len(r.Provides), MaxProvides)
	}
	for _, name := range r.Provides {
		if !validWord.MatchString(name) {
			return invalid("provides: %.80q is not the name of a module", name)
		}
	}
	return nil
}
