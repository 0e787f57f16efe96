package declare

import (
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events"
)

// This file has the usual values of Entity.ValidID.

// IsEntityID reports whether id has the form of the IDs of jobs and pipelines.
func IsEntityID(id string) bool { return events.CheckEntityID(id) == nil }

// IsNumber reports whether id is a 32-bit decimal number without a leading zero.
func IsNumber(id string) bool {
	_, err := strconv.ParseUint(id, 10, 32)
	return err == nil && (id == "0" || id[0] != '0')
}

// IsHash reports whether id is 32 bytes in lower-case hexadecimal.
func IsHash(id string) bool { return len(id) == 64 && strings.TrimLeft(id, "0123456789abcdef") == "" }

// IsOneOf returns the predicate for an entity type with a fixed set of entities.
func IsOneOf(ids ...string) func(string) bool {
	return func(id string) bool { return slices.Contains(ids, id) }
}
