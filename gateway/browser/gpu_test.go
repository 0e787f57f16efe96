package browser

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/evanw/esbuild/pkg/api"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// gpuHarness exposes the page's GPU code to the tests as global functions.
const gpuHarness = `
import { GPUBackend, unpackSamples } from "./gpubackend";
import { ThreadPool } from "./threadpool";
import { runOnGPU, splitWorkgroups, suitsGPU } from "./gpu";
import { bytesEqual } from "./signed";
const thread = document.documentElement.dataset.thread;
const bytes = (text) => Uint8Array.from(atob(text), (c) => c.charCodeAt(0)).buffer;

// compare runs kernels on the GPU and on the CPU, and lists those whose results differ.
globalThis.compare = async (text) => {
  const pool = new ThreadPool(thread, 1), wrong = [];
  for (const [i, run] of (await unpackSamples(bytes(text))).entries()) {
    try {
      const got = await pool.run({ ...run, gpu: true }, 60_000).result, want = await pool.run(run, 60_000).result;
      if (got.status !== want.status || got.fuel !== want.fuel || !bytesEqual(got.output, want.output)) wrong.push(i + ": results differ, status " + got.status + " and " + want.status);
    } catch (e) {
      wrong.push(i + ": " + e);
    }
  }
  return wrong.join("\n");
};

// selfTest returns the GPU's state after a self-test with the given samples.
globalThis.selfTest = async (text) => {
  const gpu = new GPUBackend(thread, "", () => {}), fetched = globalThis.fetch;
  globalThis.fetch = async () => new Response(bytes(text));
  await gpu.selfTest();
  globalThis.fetch = fetched;
  return gpu.state + " " + gpu.failureReason;
};

// failing repeats a kernel that the GPU rejects until the page stops using the GPU.
globalThis.failing = async (text) => {
  const [run] = await unpackSamples(bytes(text)), gpu = new GPUBackend(thread, "", () => {}), results = [];
  for (gpu.state = "ok"; gpu.accepts(run.module) && results.length < 9;) results.push(String(await gpu.run(run, 60_000, () => {}).result));
  return results.join() + " " + gpu.state;
};

globalThis.suited = async (text) => (await unpackSamples(bytes(text))).map((run) => suitsGPU(run.module)).join();

// lose destroys the device during a run, and then runs the kernel again.
globalThis.lose = async (text) => {
  const [run] = await unpackSamples(bytes(text)), request = GPUAdapter.prototype.requestDevice, done = GPUQueue.prototype.onSubmittedWorkDone;
  let device, submitted = 0;
  GPUAdapter.prototype.requestDevice = async function (...x) { return device = await request.apply(this, x); };
  GPUQueue.prototype.onSubmittedWorkDone = function () {
    if (++submitted === 2) device.destroy();
    return done.call(this);
  };
  const first = await runOnGPU(run).then(() => "a result", String), second = await runOnGPU(run).then((r) => "status " + r.status, String);
  return first + "; " + second;
};

// covered returns "" if boxes of random sizes contain each workgroup exactly once.
globalThis.covered = () => {
  for (let i = 0; i < 2000; i++) {
    const groups = [1, 1, 1].map(() => 1 + Math.floor(Math.random() * 6)), seen = new Set();
    let capacity = 0, count = 0;
    for (const { at, size } of splitWorkgroups(groups, () => capacity = Math.random() * 60)) {
      if (size[0] * size[1] * size[2] > Math.max(1, capacity)) return "a box exceeds its capacity";
      for (let x = 0; x < size[0]; x++) for (let y = 0; y < size[1]; y++) for (let z = 0; z < size[2]; z++, count++) seen.add([at[0] + x, at[1] + y, at[2] + z].join());
    }
    if (count !== seen.size || count !== groups[0] * groups[1] * groups[2] || seen.has(groups.join())) return groups.join();
  }
  return "";
};
`

// openWithGPU opens the page in a browser with a software GPU, and loads gpuHarness.
func openWithGPU(t *testing.T) *browsertest.Tab {
	t.Helper()
	script := bundle(t, api.BuildOptions{Stdin: &api.StdinOptions{Contents: gpuHarness, ResolveDir: "src", Loader: api.LoaderTS}, Format: api.FormatIIFE})
	tab := browsertest.Open(t, browsertest.Start(t, browsertest.SoftwareGPU...), serve(t, nil).URL+Path, pageTimeout)
	browsertest.Say[any](tab, string(script)+";null")
	return tab
}

// pack encodes kernels and inputs in the format of packedSamples, as base64.
func pack(parts ...[]byte) string {
	var out []byte
	for _, part := range parts {
		out = append(binary.LittleEndian.AppendUint32(out, uint32(len(part))), part...)
	}
	return base64.StdEncoding.EncodeToString(out)
}

// unpack splits the output of packedSamples into its parts.
func unpack(packed []byte) (parts [][]byte) {
	for len(packed) > 0 {
		size := 4 + binary.LittleEndian.Uint32(packed)
		parts = append(parts, packed[4:size])
		packed = packed[size:]
	}
	return parts
}

// withPlan returns a copy of a kernel's twin whose GPU plan has been modified by change.
func withPlan(t *testing.T, twin []byte, change func(*wgsl.Plan)) []byte {
	t.Helper()
	at := bytes.LastIndex(twin, []byte(wgsl.Section))
	text := twin[at+len(wgsl.Section):]
	var plan wgsl.Plan
	if err := json.Unmarshal(text, &plan); err != nil {
		t.Fatal(err)
	}
	size := len(binary.AppendUvarint(nil, uint64(1+len(wgsl.Section)+len(text))))
	change(&plan)
	text, err := json.Marshal(plan)
	if err != nil {
		t.Fatal(err)
	}
	content := append([]byte{byte(len(wgsl.Section))}, wgsl.Section...)
	content = append(content, text...)
	out := append(bytes.Clone(twin[:at-2-size]), 0)
	return append(binary.AppendUvarint(out, uint64(len(content))), content...)
}

// sampleSource returns the WGSL source of the sample kernel with the given seed.
func sampleSource(seed uint64, sample func(seed, try uint64) string) string {
	for try := uint64(0); ; try++ {
		text := sample(seed, try)
		if _, err := wgsl.Parse([]byte(text)); err == nil {
			return text
		}
	}
}

var entry = regexp.MustCompile(`@workgroup_size\((.*)\)\nfn (\w+)\(@builtin\(global_invocation_id\) id: vec3<u32>(.*)\) \{`)

// The GPU and the twin agree on random kernels. The GPU runs both the shader that module validation
// generates and the original source, which shows that the two are equivalent.
func TestRandomKernelsOnGPU(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openWithGPU(t)
	var shaders, texts [][]byte
	for seed := uint64(100); seed < 160; seed += soaktest.Size[uint64](40, 40, 1) {
		k, input := wgsl.Sample(seed)
		sample, entries := wgsl.SampleText, []string{"first", "second"}
		if seed >= 140 {
			k, input = wgsl.SampleShared(seed)
			sample, entries = wgsl.SharedText, []string{"main"}
		}
		_, twin, _ := k.Twin()
		shaders = append(shaders, twin, input)
		if after := k.After(1); seed < 110 && after != nil { // the intermediate state that disputes request
			_, module, _ := after.Twin()
			shaders = append(shaders, module, input)
		}
		text := entry.ReplaceAllStringFunc(sampleSource(seed, sample), func(head string) string {
			m := entry.FindStringSubmatch(head)
			size := strings.Split(m[1]+", 1, 1", ", ")[:3]
			return fmt.Sprintf("@workgroup_size(%s)\nfn %s(@builtin(global_invocation_id) place: vec3<u32>%s) {\n  let id = place + start.xyz * vec3<u32>(%s);",
				m[1], m[2], m[3], strings.Join(size, ", "))
		})
		texts = append(texts, withPlan(t, twin, func(p *wgsl.Plan) {
			p.Shader = "@group(1) @binding(0) var<uniform> start: vec4<u32>;\n" + text
			for i, entry := range entries {
				p.Passes[i].Entry = entry
			}
		}), input)
	}
	for name, parts := range map[string][][]byte{"shader": shaders, "text": texts} {
		if wrong := browsertest.Say[string](tab, "compare("+fmt.Sprintf("%q", pack(parts...))+")"); wrong != "" {
			t.Errorf("%s, for seeds from 100:\n%s", name, wrong)
		}
	}
}

// The GPU and the twin agree on kernels that need many submissions, use every operation, or reach
// the nesting and memory limits, and on inputs of the wrong size. The page also copes with rejected
// shaders and a lost device.
func TestExampleKernelsOnGPU(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	tab := openWithGPU(t)
	var parts [][]byte
	for _, name := range []string{"matmul", "hash", "primes", "deep", "tiles", "full", "operations"} {
		text, err := os.ReadFile("../../actors/workload/wgsl/testdata/" + name + ".wgsl")
		switch name {
		case "deep":
			text, err = []byte(deepestKernel()), nil
		case "full":
			text, err = []byte(maxWorkgroupMemoryKernel), nil
		}
		if err != nil {
			t.Fatal(err)
		}
		k := mustParse(t, string(text))
		_, twin, _ := k.Twin()
		input := bytes.Repeat([]byte(name)[:4], k.Input()/4)
		if name == "operations" { // values on which drivers tend to disagree
			if input, err = os.ReadFile("../../actors/workload/wgsl/testdata/operations.input"); err != nil {
				t.Fatal(err)
			}
		}
		parts = append(parts, twin, input, twin, []byte("short"))
	}
	if wrong := browsertest.Say[string](tab, fmt.Sprintf("compare(%q)", pack(parts...))); wrong != "" {
		t.Error(wrong)
	}
	plain, _, _ := mustParse(t, deepestKernel()).Twin()
	if got := browsertest.Say[string](tab, fmt.Sprintf("suited(%q)", pack(parts[0], nil, parts[12], nil, plain, nil))); got != "true,false,false" {
		t.Errorf("suitsGPU for a parallel kernel, a serial kernel and a plain module: got %s, want true,false,false", got)
	}
	refused := withPlan(t, parts[0], func(p *wgsl.Plan) { p.Shader = "fn" })
	if got := browsertest.Say[string](tab, fmt.Sprintf("failing(%q)", pack(refused, parts[1]))); got != "undefined,undefined,undefined failing" {
		t.Errorf("with a shader that the GPU rejects: got %s", got)
	}
	if groups := browsertest.Say[string](tab, "covered()"); groups != "" {
		t.Errorf("the boxes do not cover each workgroup exactly once: %s", groups)
	}
	if got := browsertest.Say[string](tab, fmt.Sprintf("lose(%q)", pack(parts[:2]...))); !strings.HasPrefix(got, "Error: the GPU device was lost") || !strings.HasSuffix(got, "; status 1") {
		t.Errorf("with a lost device: got %s", got)
	}
}

func mustParse(t *testing.T, text string) *wgsl.Kernel {
	t.Helper()
	k, err := wgsl.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// maxWorkgroupMemoryKernel uses the most workgroup memory that a kernel may have, which every GPU
// supports.
const maxWorkgroupMemoryKernel = `//! dispatch main 2 1 1
@group(0) @binding(0) var<storage, read> a: array<u32, 4>;
@group(0) @binding(1) var<storage, read_write> b: array<u32, 512>;
var<workgroup> most: array<u32, 4090>;
var<workgroup> rest: array<u32, 4>;
@compute @workgroup_size(256)
fn main(@builtin(global_invocation_id) id: vec3<u32>, @builtin(local_invocation_index) i: u32) {
  for (var k = 0u; k < 15u; k++) { most[k * 256 + i] = id.x * a[k & 3] + most[k * 256 + i]; }
  workgroupBarrier();
  for (var k = 0u; k < 16u; k++) { b[id.x] = b[id.x] * 31 + most[i * 16 + k] + rest[k & 3]; }
}
`

// deepestKernel returns a kernel at the nesting limits for expressions and statements.
func deepestKernel() string {
	return `//! dispatch main 1 1 1
@group(0) @binding(0) var<storage, read> a: array<u32, 4>;
@group(0) @binding(1) var<storage, read_write> b: array<u32, 1>;
@compute @workgroup_size(1)
fn main() {
  // each index counts as three levels, because it may be out of bounds
  b[0] = ` + strings.Repeat("a[", 32) + "a[0]" + strings.Repeat("]", 32) +
		";\n  b[0] = a[0]" + strings.Repeat(" + 1", 97) + ";" + strings.Repeat("\nif (a[0] > 0) {", 24) + "\nb[0] = a[0]" + strings.Repeat(" + 1", 49) + ";" +
		strings.Repeat("}", 24) + strings.Repeat("\nif (a[0] > 0) {", 48) + "\nb[0] = a[0];" + strings.Repeat("}", 49)
}

// The self-test detects a GPU that computes wrong results and one that cannot compile the shader.
func TestFaultyGPUIsNotUsed(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openWithGPU(t)
	k, input := wgsl.Sample(1)
	_, twin, _ := k.Twin()
	for shader, want := range map[string]string{"+ 1u": "wrong", "+ 1.5": "failing"} {
		odd := withPlan(t, twin, func(p *wgsl.Plan) {
			p.Shader = strings.Replace(p.Shader, "let id = group * vec3<u32>(4, 2, 1) + inner;", "let id = group * vec3<u32>(4, 2, 1) + (inner "+shader+") % 2;", 1)
		})
		if got := browsertest.Say[string](tab, fmt.Sprintf("selfTest(%q)", pack(twin, input, odd, input))); !strings.HasPrefix(got, want) {
			t.Errorf("a GPU that adds %s has state %s, want %s", shader, got, want)
		}
	}
}

// The samples that the page is served pass on a correct GPU, and expose a driver that omits barriers.
func TestSelfTestSamples(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	tab := openWithGPU(t)
	served := unpack(packedSamples())
	if got := browsertest.Say[string](tab, fmt.Sprintf("selfTest(%q)", pack(served...))); got != "ok " {
		t.Errorf("a correct GPU has state %s", got)
	}
	for i := 0; i < len(served); i += 2 {
		served[i] = withPlan(t, served[i], func(p *wgsl.Plan) { p.Shader = strings.ReplaceAll(p.Shader, "workgroupBarrier();", "") })
	}
	if got := browsertest.Say[string](tab, fmt.Sprintf("selfTest(%q)", pack(served...))); got != "wrong " {
		t.Errorf("a GPU whose driver omits barriers has state %s", got)
	}
}

// The page detects a browser without a GPU, which is the usual case for headless browsers.
func TestNoGPU(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	script := bundle(t, api.BuildOptions{Stdin: &api.StdinOptions{Contents: gpuHarness, ResolveDir: "src", Loader: api.LoaderTS}, Format: api.FormatIIFE})
	tab := browsertest.Open(t, browsertest.Start(t, chromedp.Flag("disable-features", "WebGPU")), serve(t, nil).URL+Path, pageTimeout)
	browsertest.Say[any](tab, string(script)+";null")
	if got := browsertest.Say[string](tab, `selfTest("")`); got != "missing " {
		t.Errorf("a browser without a GPU has state %s", got)
	}
}
