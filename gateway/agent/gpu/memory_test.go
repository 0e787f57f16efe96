package gpu

import (
	"os"
	"runtime"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// large is a kernel that uses the maximum amount of memory.
const large = `//! dispatch main 65535 8 1
@group(0) @binding(0) var<storage, read> data: array<u32, 1>;
@group(0) @binding(1) var<storage, read_write> a: array<u32, 33554432>;
@group(0) @binding(2) var<storage, read_write> b: array<u32, 33554416>;
@group(0) @binding(3) var<storage, read_write> result: array<u32, 1>;

@compute @workgroup_size(64)
fn main(@builtin(global_invocation_id) id: vec3<u32>) {
  let at = id.y * 4194240 + id.x;
  if (at < 33554416) { b[at] = a[at] + data[0]; }
  if (at < 1) { result[at] = data[0]; }
}
`

// A kernel that needs more memory than the GPU has causes an error, and smaller kernels still run
// afterwards.
func TestOutOfMemory(t *testing.T) {
	path := libraryPath(t)
	if runtime.GOOS != "linux" || soaktest.Race { // The race detector needs far more memory than the limit below.
		t.Skip("memory cannot be limited here")
	}
	t.Setenv("LP_NUM_THREADS", "1") // each thread of the software GPU needs memory
	k, err := wgsl.Parse([]byte(large))
	if err != nil {
		t.Fatal(err)
	}
	c, err := Open(t.Context(), Config{Library: path, Command: []string{"sh", "-c", `ulimit -d 400000 && exec "$0" "$@"`, os.Args[0], Argument}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, _, err := c.Run(t.Context(), k, make([]byte, 4)); err == nil {
		t.Error("a kernel that needs 256 MiB ran despite the memory limit")
	}
	small, input := wgsl.Sample(1)
	if _, _, err := c.Run(t.Context(), small, input); err != nil {
		t.Errorf("next run: %v", err)
	}
}
