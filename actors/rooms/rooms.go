// Package rooms is the registry of all entity types. The host and the audit use it to open entities
// by name.
//
// Each entity type is documented in its own package.
package rooms

import (
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/internal/content"
	"github.com/shardy-network/orchestrator/actors/internal/deployment"
	"github.com/shardy-network/orchestrator/actors/internal/reload"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/module"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/runtimes"
	"github.com/shardy-network/orchestrator/actors/shard"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/actors/token"
	"github.com/shardy-network/orchestrator/actors/worker"
)

// All returns all entity types. The caller may modify the slice.
func All() []actors.Kind {
	return []actors.Kind{
		&deletion.EntityType,
		&job.EntityType, &assignment.EntityType, &worker.EntityType, &pipeline.EntityType, &module.EntityType, &policy.EntityType, &shard.EntityType, &cluster.EntityType,
		&allowance.EntityType, &content.EntityType, &deployment.EntityType, &tenant.EntityType,
		&token.EntityType, &reload.EntityType,
		&pool.EntityType, &runtimes.EntityType,
	}
}

var byPrefix = func() map[string]actors.Kind {
	m := make(map[string]actors.Kind)
	for _, k := range All() {
		m[k.Prefix()] = k
	}
	return m
}()

// Of returns the entity type with the given name.
func Of(prefix string) (actors.Kind, bool) {
	k, ok := byPrefix[prefix]
	return k, ok
}

// ByStream returns the entity type and the entity ID of a stream. It reports false if the stream
// does not belong to an entity.
func ByStream(stream string) (kind actors.Kind, id string, ok bool) {
	prefix, id, found := strings.Cut(stream, "-")
	if !found || id == "" {
		return nil, "", false
	}
	kind, ok = byPrefix[prefix]
	return kind, id, ok
}
