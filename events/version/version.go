// Package version compares the semantic versions of releases. It also recognises the workers of earlier releases whose
// engine miscompiles some modules; see [Miscompiles].
//
// This package is not offered to other programs, and may change in any release.
package version

import (
	"strings"

	"golang.org/x/mod/semver"
)

const maxBytes = 64

// Parse returns a version such as 1.2.3 or v1.2.3-rc.1+dirty with its "v" and without its build suffix. It returns ""
// for any other text.
func Parse(text string) string {
	v := semver.Canonical("v" + strings.TrimPrefix(text, "v"))
	if len(v) > maxBytes {
		return ""
	}
	return v
}

// Older reports whether version a precedes version b. A text that is no version precedes all versions.
func Older(a, b string) bool { return semver.Compare(Parse(a), Parse(b)) < 0 }
