package reload

import (
	"maps"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These limits keep a fact and its command within one append.
const (
	maxListed = 256 // names in a list
	maxName   = 128 // characters in a name
)

// Diff describes how a set of named entries has changed. It returns nil if they are equal.
func Diff[V comparable](before, after map[string]V) *eventv1.ConfigReloaded {
	if maps.Equal(before, after) {
		return nil
	}
	c := new(eventv1.ConfigReloaded)
	list := func(to *[]string, name string) {
		if len(*to) == maxListed {
			c.Unlisted++
			return
		}
		*to = append(*to, recordable(name))
	}
	for _, name := range slices.Sorted(maps.Keys(after)) {
		if old, ok := before[name]; !ok {
			list(&c.Added, name)
		} else if old != after[name] {
			list(&c.Changed, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if _, ok := after[name]; !ok {
			list(&c.Removed, name)
		}
	}
	return c
}

func recordable(name string) string { return phrase.Clip(strings.ToValidUTF8(name, "?"), maxName) }
