package referee

import (
	"encoding/hex"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// A CodeCache is a directory of compiled code. That derives from the tenants' modules, and must go when they are
// deleted. The engines choose the names of its files, so a marker says which modules have contributed to it.
type CodeCache string

func (c CodeCache) marker(module [32]byte) string {
	return filepath.Join(string(c), "modules", hex.EncodeToString(module[:]))
}

// load calls a function that may add the code of a module.
func (c CodeCache) load(module [32]byte, load func() error) error {
	if c == "" {
		return load()
	}
	marker := c.marker(module)
	_ = os.MkdirAll(filepath.Dir(marker), 0o700) // Without the marker, the code is removed below.
	_ = os.WriteFile(marker, nil, 0o600)
	err := load()
	if _, missing := os.Stat(marker); missing != nil { // The module may have been erased during the compilation.
		sandbox.TrimCache(string(c), 0)
	}
	return err
}

// Erase empties the cache if it may have the code of any of these blobs.
func (c CodeCache) Erase(sums [][32]byte) {
	for i := 0; c != "" && i < len(sums); i++ {
		if _, err := os.Stat(c.marker(sums[i])); err == nil {
			sandbox.TrimCache(string(c), 0) // A crash must not leave the code without its marker.
			_ = os.Remove(c.marker(sums[i]))
			sandbox.TrimCache(string(c), 0) // A compilation may have ended in between.
		}
	}
}
