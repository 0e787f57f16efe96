// Package module records the outcome of validating a WebAssembly module: the hash of its rewritten
// form, which is the form that workers run, or the reason why it was refused.
//
// The package neither inspects nor runs modules; package actors/workload/wasm and a trial run do
// that. The code that rewrites modules, the rewriter, has a version. The first verdict of each
// version is final, and later commands for that version receive it as their reply, whatever they
// contain. A newer rewriter may validate the original again. A form that was accepted earlier
// remains valid, because jobs refer to modules by the hash of the rewritten bytes. A module whose
// bytes were deleted can be admitted again. An [Inconclusive] refusal is not a verdict.
package module

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrInvalid is returned for a validation result that is malformed or belongs to another module.
var ErrInvalid = errors.New("malformed module validation result")

// These are the limits on the fields of a validation result, in bytes.
const (
	MaxCode   = 64
	MaxDetail = 1024
	MaxMemory = uint64(1) << 32
	MaxSize   = uint64(1) << 32
)

// State is the validation state of a module. At most one of Admitted and Refused is set, and
// neither before the first verdict. The messages are shared with the log and must not be modified.
type State struct {
	ID       string                  // SHA-256 of the original module, in hexadecimal
	Admitted *eventv1.ModuleAdmitted // the current verdict, if the module was accepted
	Refused  *eventv1.ModuleRefused  // the current verdict, if the module was refused
}

// EntityType defines the module entity. The reply to each command is the current verdict: an
// *eventv1.ModuleAdmitted or an *eventv1.ModuleRefused.
var EntityType = actors.EntityType[State]{
	Name:        actors.ModuleType,
	Declaration: declaration,
	Zero:        func(id string) State { return State{ID: id} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide, 5: decideV5},
	Evolve:      Evolve,
}

// Decide handles a command under rules version 1.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_AdmitModule:
		c := k.AdmitModule
		if err := s.checkAdmit(c); err != nil {
			return actors.Decision{}, err
		}
		if c.Again {
			s.Admitted = nil
		}
		return s.recordVerdict(c.Rewriter, &eventv1.ModuleAdmitted{
			Original: c.Original, Name: c.Name, Rewriter: c.Rewriter, Class: c.Class, MemoryBytes: c.MemoryBytes,
			CanaryFuel: c.CanaryFuel, Size: c.Size, CanonicalNan: c.CanonicalNan, Source: c.Source, Resumable: c.Resumable,
		}), nil
	case *eventv1.Command_RefuseModule:
		c := k.RefuseModule
		if err := s.checkRefuse(c); err != nil {
			return actors.Decision{}, err
		}
		return s.recordVerdict(c.Rewriter, &eventv1.ModuleRefused{
			Original: c.Original, Code: c.Code, Detail: c.Detail, Rewriter: c.Rewriter,
		}), nil
	default:
		return actors.Decision{}, fmt.Errorf("module: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
	}
}

// recordVerdict records a verdict, unless there already is one from the same or a newer rewriter
// version.
func (s *State) recordVerdict(rewriter uint32, verdict events.Fact) actors.Decision {
	switch {
	case s.Admitted != nil && s.Admitted.Rewriter >= rewriter:
		return actors.Decision{Reply: s.Admitted}
	case s.Refused != nil && s.Refused.Rewriter >= rewriter:
		return actors.Decision{Reply: s.Refused}
	}
	return actors.Decision{Facts: []events.Fact{verdict}, Reply: verdict}
}

// Evolve applies a fact to the state. It returns an error for facts of other entity types.
func Evolve(s State, fact events.Fact) (State, error) {
	switch f := fact.(type) {
	case *eventv1.ModuleAdmitted:
		s.Admitted = f
		s.Refused = nil
	case *eventv1.ModuleRefused:
		s.Admitted = nil
		s.Refused = f
	default:
		return s, fmt.Errorf("module %s: %w: %s", s.ID, actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return s, nil
}

func (s *State) checkAdmit(c *eventv1.AdmitModule) error {
	switch {
	case !s.isOriginal(c.Original):
		return malformed("original: not the SHA-256 of this module")
	case len(c.Name) != sha256.Size:
		return malformed("name: want %d bytes, got %d", sha256.Size, len(c.Name))
	case c.Rewriter == 0:
		return malformed("rewriter: version is missing")
	case c.Class == 0 || eventv1.ModuleClass_name[int32(c.Class)] == "":
		return malformed("class %d is unknown", c.Class)
	case c.MemoryBytes > MaxMemory:
		return malformed("memory_bytes %d: want at most %d", c.MemoryBytes, MaxMemory)
	case c.Size == 0 || c.Size > MaxSize:
		return malformed("size %d: want 1 to %d", c.Size, MaxSize)
	case c.Source != nil && !s.isOriginal(c.Source.Sha256):
		return malformed("source: not the SHA-256 of this module")
	}
	return nil
}

func (s *State) checkRefuse(c *eventv1.RefuseModule) error {
	switch {
	case !s.isOriginal(c.Original):
		return malformed("original: not the SHA-256 of this module")
	case c.Code == "" || len(c.Code) > MaxCode || !utf8.ValidString(c.Code):
		return malformed("code: want 1 to %d bytes of UTF-8", MaxCode)
	case len(c.Detail) > MaxDetail || !utf8.ValidString(c.Detail):
		return malformed("detail: want at most %d bytes of UTF-8", MaxDetail)
	}
	return nil
}

func (s *State) isOriginal(sum []byte) bool {
	return len(sum) == sha256.Size && hex.EncodeToString(sum) == s.ID
}

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}
