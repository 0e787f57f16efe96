// Package catalog lists the entity types, and answers questions about streams, facts and commands from their
// declarations (see package declare).
//
// This package is not offered to other programs, and may change in any release.
package catalog

import (
	"maps"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/internal/content"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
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

// types is the only list of entity types.
var types = []entityType{
	entry(&job.EntityType),
	entry(&assignment.EntityType),
	entry(&worker.EntityType),
	entry(&pipeline.EntityType),
	entry(&module.EntityType),
	entry(&policy.EntityType),
	entry(&shard.EntityType),
	entry(&cluster.EntityType),
	entry(&allowance.EntityType),
	{name: actors.DeletionType, declaration: Deletion},
	entry(&content.EntityType),
	entry(&deployment.EntityType),
	entry(&tenant.EntityType),
	entry(&token.EntityType),
	entry(&reload.EntityType),
	entry(&pool.EntityType),
	entry(&runtimes.EntityType),
}

type entityType struct {
	name        string
	kind        actors.Kind // nil for deletions; see Deletion
	declaration *declare.Entity
}

func entry[S any](t *actors.EntityType[S]) entityType {
	return entityType{name: t.Name, kind: t, declaration: t.Declaration}
}

// Kinds returns the entity types, except that of deletions, which package rooms adds.
func Kinds() []actors.Kind {
	var kinds []actors.Kind
	for _, t := range types {
		if t.kind != nil {
			kinds = append(kinds, t.kind)
		}
	}
	return kinds
}

// Refusals returns the declared errors of all entity types by their names.
func Refusals() map[string]error {
	all := map[string]error{}
	for _, t := range types {
		maps.Copy(all, t.declaration.Refusals)
	}
	return all
}
