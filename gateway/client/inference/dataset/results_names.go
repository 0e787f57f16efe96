package dataset

import (
	"path/filepath"
	"strings"
	"unicode"

	"github.com/shardy-network/orchestrator/events/safetext"
)

// maxFileNameBytes leaves space for the suffix of a temporary file within the usual limit of 255.
const maxFileNameBytes = 200

// FileNames returns a distinct relative path with the given extension for each sample. An image loses its own
// extension, unless only that distinguishes it from another. An id that is not a plain file name is refused.
func (s *Samples) FileNames(extension string) ([]string, error) {
	// Some file systems ignore case and Unicode normalisation.
	key := func(name string) string { return strings.ToLower(canonicalString(safetext.UTF8(name))) }
	stem := func(name string) string { return strings.TrimSuffix(name, filepath.Ext(name)) }
	stems := map[string]int{}
	for _, name := range s.names {
		stems[key(stem(name))]++
	}
	var names []string
	owners := map[string]int{}
	for i := range s.Count {
		name, err := s.resultName(i)
		if err != nil {
			return nil, err
		}
		if stems[key(stem(name))] == 1 {
			name = stem(name)
		}
		name += extension
		if !filepath.IsLocal(name) || s.idColumn != "" && !isPlainFileName(name) {
			return nil, inputErrorf("%s cannot name a file: rename it, or omit --id-column", s.Describe(i))
		}
		if owner, taken := owners[key(name)]; taken {
			return nil, inputErrorf("%s and %s would both be written to %q: rename one",
				s.Describe(owner), s.Describe(i), name)
		}
		owners[key(name)] = i
		names = append(names, name)
	}
	return names, nil
}

func isPlainFileName(name string) bool {
	return len(name) <= maxFileNameBytes && !strings.HasPrefix(name, ".") &&
		!strings.ContainsAny(name, `/\:*?"<>|`) && !strings.ContainsFunc(name, unicode.IsControl)
}
