// Package rooms is the registry of all entity types. The host and the audit use it to open entities
// by name.
//
// Each entity type is documented in its own package. A new one is added to the list in actors/catalog.
package rooms

import (
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/deletion"
)

// All returns all entity types. The caller may modify the slice.
func All() []actors.Kind {
	return append([]actors.Kind{&deletion.EntityType}, catalog.Kinds()...)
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

// Owns reports whether a stream is Shardy's own, in a database that other applications may share.
// It accepts only names that Shardy can generate, so "job-42" and "worker-bob" are foreign.
func Owns(stream string) bool {
	entityType, id, _ := strings.Cut(stream, "-")
	return catalog.Entity(entityType).ValidID(id)
}
