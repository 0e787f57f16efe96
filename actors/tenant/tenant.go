// Package tenant implements the entity that holds a tenant's settings. A tenant exists as soon as a token or a job
// names it, and has a stream only once its settings have been changed.
package tenant

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrInvalid is wrapped by every refusal of the entity.
var ErrInvalid = errors.New("invalid tenant settings")

// Defaults is the name under which the default settings of all tenants are stored. No tenant can have it.
const Defaults = "*"

// These are the limits of the settings. Lengths are in bytes.
const (
	MaxName      = 64 // for tenants and pools
	MaxText      = 1024
	MaxWeight    = 1000
	MaxRetention = 100 * 365 * 24 * time.Hour
)

// Address returns the address of a tenant's entity. The ID is a hash, so that the streams of other applications in the
// same database cannot have such a name by accident.
func Address(name string) actors.Address {
	sum := sha256.Sum256([]byte(name))
	return actors.Address{Room: actors.TenantType, ID: hex.EncodeToString(sum[:])}
}

// State is the state of a tenant's entity.
type State struct {
	ID     string
	Latest *eventv1.TenantChanged // nil before the first change; must not be modified
}

// EntityType defines the tenant entity. Its commands have no reply.
var EntityType = actors.EntityType[State]{
	Name:        actors.TenantType,
	Declaration: declaration,
	Zero:        func(id string) State { return State{ID: id} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
}

// Settings are the settings that are in effect for a tenant. A quota of 0 means no limit.
type Settings struct {
	Weight         uint32
	MaxStoredBytes uint64
	MaxOpenJobs    uint64
	MaxFuelPerDay  uint64
	Pool           string        // empty if the tenant's work is not restricted to a pool
	Retention      time.Duration // 0 selects the deployment's period
}

// Resolve combines a tenant's own settings with the defaults. Either may be nil.
func Resolve(own, defaults *eventv1.TenantSettings) Settings {
	if own == nil && defaults == nil {
		return Settings{Weight: 1}
	}
	own, defaults = cmp.Or(own, defaults), cmp.Or(defaults, own)
	return Settings{
		Weight:         max(first(own.Weight, defaults.Weight), 1),
		MaxStoredBytes: first(own.MaxStoredBytes, defaults.MaxStoredBytes),
		MaxOpenJobs:    first(own.MaxOpenJobs, defaults.MaxOpenJobs),
		MaxFuelPerDay:  first(own.MaxFuelPerDay, defaults.MaxFuelPerDay),
		Pool:           first(own.Pool, defaults.Pool),
		Retention:      time.Duration(first(own.RetentionMs, defaults.RetentionMs)) * time.Millisecond,
	}
}

// first returns the first value that is present, or the zero value.
func first[T any](a, b *T) (value T) {
	if p := cmp.Or(a, b); p != nil {
		return *p
	}
	return value
}

// Message returns the settings as a message in which every field is present.
func (s Settings) Message() *eventv1.TenantSettings {
	return &eventv1.TenantSettings{
		Weight: &s.Weight, MaxStoredBytes: &s.MaxStoredBytes, MaxOpenJobs: &s.MaxOpenJobs, MaxFuelPerDay: &s.MaxFuelPerDay,
		Pool: &s.Pool, RetentionMs: new(uint64(s.Retention.Milliseconds())),
	}
}
