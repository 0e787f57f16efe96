package engines

import (
	"path/filepath"
	"runtime"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// knownFaults lists seeds whose modules wazero miscompiles without the workarounds, by architecture and instruction.
// After a change to the generator, find new ones with TestGeneratedModules while wasm.MakePortable is disabled.
var knownFaults = map[string]map[string]uint64{
	"amd64": {"select": 21, "bitselect": 78, "convert": 150},
	"arm64": {"rem": 64, "narrow": 102, "popcnt": 292},
}

// withoutWorkarounds meters a module as earlier releases did, by leaving too little space for the workarounds.
func withoutWorkarounds(t *testing.T, module []byte) []byte {
	options := wasm.Options{CanonicalNaN: true}
	portable, err := wasm.Rewrite(module, options)
	check(t, err)
	options.Limits.RewrittenBytes = len(portable) - 1
	metered, err := wasm.Rewrite(module, options)
	check(t, err)
	return metered
}

// Each fault must appear when both the module and the sandbox are like those of an earlier release, and must disappear
// when either is new. The new sandbox inherits the miscompiled code in the cache.
func TestKnownFaults(t *testing.T) {
	f := newFleet(t)
	for _, arch := range []string{runtime.GOARCH, "arm64"} {
		earlier := earlierChild(t, arch)
		present := buildChild(t, arch)
		for instruction, seed := range knownFaults[arch] {
			t.Run(arch+"/"+instruction, func(t *testing.T) {
				x := generatedModule(t, seed)
				want := f.compare(t, x)
				x.Module = withoutWorkarounds(t, x.Module)
				cache := t.TempDir()
				got, err := inSandbox(t, "earlier", sandbox.Config{Command: earlier, CacheDir: cache}).run(x)
				check(t, err)
				if difference(got, want) == "" {
					t.Fatal("the module was not miscompiled: the generator has changed, or wazero has been corrected")
				}
				if entries, _ := filepath.Glob(filepath.Join(cache, "*", "*")); len(entries) != 1 {
					t.Fatalf("the cache has the entries %q, want one", entries)
				}
				got, err = inSandbox(t, "present", sandbox.Config{Command: present, CacheDir: cache}).run(x)
				check(t, err)
				if text := difference(got, want); text != "" {
					t.Error(text)
				}
			})
		}
	}
}
