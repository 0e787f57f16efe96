package cli

import (
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

func TestWasmRunCachesCompiledCode(t *testing.T) {
	s := newScript(t)
	t.Setenv("XDG_CACHE_HOME", s.path("cache"))
	s.write("in", []byte("hello"))
	for files, flags := range []string{" --cache-dir none", ""} {
		s.check("wasm run echo.wasm --input in"+flags, core.ExitOK, "ok: ")
		if got, _ := filepath.Glob(s.path("cache/shardy/compiled/*/*")); len(got) != files {
			t.Errorf("flags %q: the cache has the files %q, want %d", flags, got, files)
		}
	}
}
