package cmdline

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"strings"
)

// release is the version that cmd/release/build.sh sets through the linker. It is empty in other builds.
var release string

// BuildInfo describes this binary. It is the output of "shardy version --json".
type BuildInfo struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Modified bool   `json:"modified,omitempty"`
	Time     string `json:"time,omitempty"`
	Go       string `json:"go"`
}

// ReadBuildInfo returns the version information that the Go toolchain embedded in this binary.
func ReadBuildInfo() BuildInfo {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return BuildInfo{Version: "unknown"}
	}
	b := BuildInfo{Version: cmp.Or(release, info.Main.Version), Go: info.GoVersion}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Revision = s.Value
		case "vcs.time":
			b.Time = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

func (b BuildInfo) String() string {
	return strings.TrimSpace(fmt.Sprintf("shardy %s %s %s", b.Version, b.Go, b.Revision))
}
