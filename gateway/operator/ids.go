package operator

import (
	"crypto/rand"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
)

// maxIDAttempts limits the search for an id that this member owns. Even with 64 members, the search
// succeeds about two times in three.
const maxIDAttempts = 64

// newID returns a random id for a job or pipeline that has no idempotency key. In a cluster it
// prefers an id that this member owns, so that commands need not be forwarded.
func newID(host Orchestrator, address func(id string) actors.Address) (id string) {
	cluster, _ := host.(interface{ Near(to actors.Address) bool })
	for range maxIDAttempts {
		var random [10]byte
		rand.Read(random[:]) // never fails
		id = events.NewEntityID(time.Now(), random)
		if cluster == nil || cluster.Near(address(id)) {
			break
		}
	}
	return id
}

// idFor returns the id for a submission. The same tenant and request id always yield the same id.
func idFor(host Orchestrator, kind, tenant, requestID string, address func(id string) actors.Address) string {
	if requestID == "" {
		return newID(host, address)
	}
	return repeatableID(kind, tenant, requestID)
}

// repeatableID returns the id for a submission that has a request id.
func repeatableID(kind, tenant, requestID string) string {
	return events.DeriveEntityID([]byte(kind), []byte(tenant), []byte(requestID))
}
