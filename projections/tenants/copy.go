package tenants

import (
	"context"
	"fmt"
)

// This file serves a process that follows the facts of all jobs only while it has a quota to enforce.

// Export returns the state for [Usage.Import] in another process of the same log, or nil if there is none yet.
func (u *Usage) Export() ([]byte, error) { return u.file.Export() }

// Import replaces the state with an exported one, unless that is older. It MUST NOT run at the same time as Apply.
func (u *Usage) Import(ctx context.Context, exported []byte) error {
	anchor, body, err := u.file.Import(ctx, exported)
	if err != nil {
		return fmt.Errorf("usage: %w", err)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if anchor.Pos <= u.at {
		return nil
	}
	if err := u.decode(body); err != nil {
		u.clear() // The projection is rebuilt from the log, as after the loss of its checkpoint.
		return fmt.Errorf("usage: %w", err)
	}
	u.anchor = anchor
	u.at = anchor.Pos
	u.file.Changed(1)
	select {
	case u.applied <- struct{}{}:
	default:
	}
	return nil
}

// HasQuotas reports whether any tenant may have a quota. Quotas and Govern then need the usage to follow the log.
func (u *Usage) HasQuotas() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for name := range u.settings { // These include the defaults.
		if s := u.status(name, 0).Settings; s.MaxOpenJobs > 0 || s.MaxFuelPerDay > 0 || s.MaxStoredBytes > 0 {
			return true
		}
	}
	return false
}
