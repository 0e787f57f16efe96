package sandbox

import (
	"cmp"
	"context"
	"fmt"
	"strings"
)

// Confinement describes what the operating system does to contain a child in which a module has
// escaped from the engine.
type Confinement struct {
	// Active names the mechanisms in force, separated by commas: "landlock" and "seccomp" on Linux, and
	// "job-object" on Windows.
	Active string
	// Missing says which protection is absent, and why. It is empty if both seccomp and Landlock are in
	// force.
	Missing string
}

// String returns the mechanisms in force, or "none".
func (c Confinement) String() string { return cmp.Or(c.Active, "none") }

func (c Confinement) encode() []byte { return []byte(c.Active + "\x00" + c.Missing) }

func decodeConfinement(b []byte) Confinement {
	active, missing, _ := strings.Cut(string(b), "\x00")
	return Confinement{Active: active, Missing: missing}
}

// Confinement starts the child if necessary, and reports how it is confined. The child has reported
// this before it received any module.
func (s *Sandbox) Confinement(ctx context.Context) (Confinement, error) {
	ctx, done, err := s.acquire(ctx)
	if err != nil {
		return Confinement{}, err
	}
	defer done()
	if err := s.ensureChild(ctx); err != nil {
		return Confinement{}, err
	}
	return s.child.confinement, nil
}

// checkConfinement records the new child's response to its configuration. It stops a child that
// lacks a required mechanism. The caller holds s.token.
func (s *Sandbox) checkConfinement(response []byte) error {
	c := decodeConfinement(response)
	if s.cfg.RequireConfinement && c.Missing != "" {
		s.stopChild()
		return fmt.Errorf("%w: %w: %s", ErrStart, ErrUnconfined, c.Missing)
	}
	s.child.confinement = c
	return nil
}
