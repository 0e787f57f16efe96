package modelconfig

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// settings is a JSON object from which the settings are removed as they are applied, so that the rest can be reported.
type settings map[string]json.RawMessage

// take decodes the settings that the JSON tags of a struct name into that struct, and removes them.
func (s settings) take(into any) error {
	for field, value := range reflect.ValueOf(into).Elem().Fields() {
		key := field.Tag.Get("json")
		if s[key] == nil {
			continue
		}
		if err := json.Unmarshal(s[key], value.Addr().Interface()); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		delete(s, key)
	}
	return nil
}

// rest returns the names of the remaining settings that are turned on and are not harmless. A harmless setting is
// listed as NAME, as NAME=JSON if only that value is harmless, or as *SUFFIX.
func (s settings) rest(harmless []string) (names []string) {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		value := string(s[key])
		matches := func(entry string) bool {
			suffix, isPattern := strings.CutPrefix(entry, "*")
			return entry == key || entry == key+"="+value || isPattern && strings.HasSuffix(key, suffix)
		}
		if !slices.Contains([]string{"null", "false", "{}", "[]"}, value) && !slices.ContainsFunc(harmless, matches) {
			names = append(names, key)
		}
	}
	return names
}

// warnUnapplied appends a warning about the named settings of a file, if there are any.
func warnUnapplied(warnings []string, path string, names []string) []string {
	if len(names) == 0 {
		return warnings
	}
	return append(warnings, fmt.Sprintf("these settings of %s cannot be applied: %s",
		path, phrase.Clip(strings.Join(names, ", "), 400)))
}
