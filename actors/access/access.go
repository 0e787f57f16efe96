// Package access decides what the holder of a token may see. The API and the dashboard each authenticate their users,
// describe them as a [Principal], and leave these decisions to this package, so that both reveal the same data.
//
// Package secrecy knows which fields of a record are confidential. This package knows from whom they are hidden, and
// for how long. It reads nothing itself: where a decision depends on the state of a job, the caller supplies that.
//
// This package is not offered to other programs, and may change in any release.
package access

import "slices"

// Roles is a set of roles.
type Roles uint8

// These sets have one role each.
const (
	Admin Roles = 1 << iota
	Operator
	Client // the only role that is limited to tenants
	Viewer
	Anonymous // a caller without a token
)

// These are the sets to which the API's procedures and the dashboard's actions are granted.
const (
	Staff      = Admin | Operator // may manage workers, pools and the work of all tenants
	Submitters = Staff | Client   // may submit work and read its content
	Readers    = Staff | Viewer   // may see data outside any tenant, such as workers
	Everyone   = Staff | Client | Viewer
	Public     = Everyone | Anonymous
)

// A Principal is an authenticated user. The zero value has no rights.
type Principal struct {
	Role    Roles    // at most one role
	Tenants []string // set for clients only
}

// Reader returns the least principal that sees the given tenants, or all tenants if that is nil.
func Reader(tenants []string) Principal {
	if tenants == nil {
		return Principal{Role: Viewer}
	}
	return Principal{Role: Client, Tenants: tenants}
}

// Is reports whether the principal has one of the roles.
func (p Principal) Is(set Roles) bool { return p.Role&set != 0 }

// SeesTenant reports whether the principal may see a tenant's work. The other methods assume that this was checked.
func (p Principal) SeesTenant(tenant string) bool {
	return p.Is(Readers) || p.Is(Client) && slices.Contains(p.Tenants, tenant)
}

// SeesContent reports whether the principal may see inputs, verified outputs and a program's standard error.
func (p Principal) SeesContent() bool { return p.Is(Submitters) }

// SeesUndecided reports whether the principal may see the results of a job that can still be computed. Someone who
// knew them could make a worker agree without computing. A record that cannot be decoded may contain such results, so
// its bytes need the same right. The reports of running tasks are an exception: those who see content also see the last
// kilobyte of both streams, but not the final fuel, which is part of a vote.
func (p Principal) SeesUndecided() bool { return p.Is(Admin) }

// SeesResults reports whether the principal may read the outputs of a job's replicas. final says that no further
// replica will be computed; see secrecy.Ends.
func (p Principal) SeesResults(final bool) bool {
	return p.SeesUndecided() || final && p.SeesContent()
}
