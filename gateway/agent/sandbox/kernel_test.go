package sandbox

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// runTwin runs a kernel's twin (its WebAssembly form) as workers do, and returns the output. The
// fuel used must equal the kernel's cost for any input.
func runTwin(t *testing.T, s *Sandbox, k *wgsl.Kernel, input []byte) []byte {
	t.Helper()
	_, metered, _ := k.Twin()
	name := wasm.Name(metered)
	if err := s.Load(t.Context(), name, metered); err != nil {
		t.Fatal(err)
	}
	got, err := s.Run(t.Context(), Task{Module: name, Input: input, FuelLimit: k.Cost()})
	if err != nil || got.Status != OK || got.FuelUsed != k.Cost() {
		t.Fatalf("%+v, %v; want OK after %d units", got, err, k.Cost())
	}
	return got.Output
}

func testKernel(t *testing.T, name string) *wgsl.Kernel {
	t.Helper()
	text, err := os.ReadFile("../../../actors/workload/wgsl/testdata/" + name + ".wgsl")
	if err != nil {
		t.Fatal(err)
	}
	k, err := wgsl.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func randomInput(k *wgsl.Kernel) []byte {
	input := make([]byte, k.Input())
	_, _ = rand.NewChaCha8([32]byte{1}).Read(input)
	return input
}

// The twin of the SHA-256 kernel agrees with crypto/sha256.
func TestKernelSHA256(t *testing.T) {
	soaktest.SkipShort(t)
	k := testKernel(t, "hash")
	input := randomInput(k)
	out := runTwin(t, open(t, Config{}), k, input)
	message := make([]byte, 64)
	for i := range len(input) / 64 {
		for j := 0; j < 64; j += 4 { // the kernel's words are little-endian, but SHA-256 reads big-endian words
			binary.BigEndian.PutUint32(message[j:], binary.LittleEndian.Uint32(input[i*64+j:]))
		}
		sum := sha256.Sum256(message)
		for j := 0; j < 32; j += 4 {
			if binary.BigEndian.Uint32(sum[j:]) != binary.LittleEndian.Uint32(out[i*32+j:]) {
				t.Fatalf("message %d has the wrong hash", i)
			}
		}
	}
}

func TestKernelMatrixProduct(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, k := open(t, Config{}), testKernel(t, "matmul")
	input := randomInput(k)
	out := runTwin(t, s, k, input)
	if !bytes.Equal(out, runTwin(t, s, testKernel(t, "tiles"), input)) {
		t.Error("the kernel that uses workgroup memory gives a different product")
	}
	a, b := input[:65536], input[65536:]
	for i := range 256 {
		for j := range 256 {
			var sum int32
			for x := range 256 {
				sum += int32(int8(a[i*256+x])) * int32(int8(b[j*256+x]))
			}
			if got := int32(binary.LittleEndian.Uint32(out[(i*256+j)*4:])); got != sum {
				t.Fatalf("row %d, column %d: %d, want %d", i, j, got, sum)
			}
		}
	}
}

func TestKernelPrimes(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	if out := runTwin(t, open(t, Config{}), testKernel(t, "primes"), make([]byte, 4)); binary.LittleEndian.Uint32(out) != 6542 {
		t.Fatalf("%v primes below 65536, want 6542", out)
	}
}

func TestKernelReduction(t *testing.T) {
	soaktest.SkipShort(t)
	k := testKernel(t, "reduce")
	input := randomInput(k)
	var sum uint32
	for i := 0; i < len(input); i += 4 {
		sum += binary.LittleEndian.Uint32(input[i:])
	}
	if got := binary.LittleEndian.Uint32(runTwin(t, open(t, Config{}), k, input)); got != sum {
		t.Errorf("the sum is %d, want %d", got, sum)
	}
}

// Running only some workgroups gives the same values as the whole kernel in the words that they
// write.
func TestKernelPart(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := open(t, Config{})
	for _, name := range []string{"hash", "matmul", "tiles"} {
		k := testKernel(t, name)
		input := randomInput(k)
		whole := runTwin(t, s, k, input)
		for word := 5; word < len(whole)/4; word += len(whole) / 16 {
			groups, ok := k.Writers(word)
			if !ok || len(groups) != 1 {
				t.Fatalf("%s: workgroups %v may write word %d, want exactly one", name, groups, word)
			}
			module, cost := k.Part(groups)
			if err := s.Load(t.Context(), wasm.Name(module), module); err != nil {
				t.Fatal(err)
			}
			got, err := s.Run(t.Context(), Task{Module: wasm.Name(module), Input: input, FuelLimit: cost})
			if err != nil || got.Status != OK || got.FuelUsed != cost || cost > k.Cost()/16+16 {
				t.Fatalf("%s: %s %s after %d units, %v; want OK after %d", name, got.Status, got.Detail, got.FuelUsed, err, cost)
			}
			same := 0
			for i := 0; i < len(whole); i += 4 {
				if bytes.Equal(got.Output[i:i+4], whole[i:i+4]) {
					same++
				} else if i == word*4 || !bytes.Equal(got.Output[i:i+4], make([]byte, 4)) {
					t.Fatalf("%s: workgroup %v wrote %x to word %d, but the whole kernel wrote %x", name, groups, got.Output[i:i+4], i/4, whole[i:i+4])
				}
			}
			if same == 0 {
				t.Errorf("%s: workgroup %v writes nothing", name, groups)
			}
		}
	}
}

// With an input of the wrong size or too little fuel, a kernel fails like any other module.
func TestKernelFailures(t *testing.T) {
	soaktest.SkipShort(t)
	s, k := open(t, Config{}), testKernel(t, "primes")
	runTwin(t, s, k, make([]byte, 4))
	_, metered, _ := k.Twin()
	for _, c := range []struct {
		input, limit int
		status       Status
		fuel         uint64
	}{
		{5, int(k.Cost()), Trap, 0},
		{4, int(k.Cost()) - 1, OutOfFuel, k.Cost() - 1},
	} {
		got, err := s.Run(t.Context(), Task{Module: wasm.Name(metered), Input: make([]byte, c.input), FuelLimit: uint64(c.limit)})
		if err != nil || got.Status != c.status || got.FuelUsed != c.fuel {
			t.Errorf("%d bytes, limit %d: %+v, %v", c.input, c.limit, got, err)
		}
	}
}

// Every kernel that the lint accepts completes within the cost that the lint predicted, and gives
// the same output when it is metered like an ordinary module.
func TestKernelSamples(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := open(t, Config{MaxModules: 2})
	for seed := range soaktest.Size[uint64](3, 15, 150) {
		k, input := wgsl.Sample(seed)
		checkMeteredTwin(t, s, k, input, runTwin(t, s, k, input))
	}
}

// Twins of kernels with barriers match the outputs that the kernel package's tests computed from
// the source by interleaving invocations.
func TestKernelBarriers(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	text, err := os.ReadFile("../../../actors/workload/wgsl/testdata/shared.txt")
	if err != nil {
		t.Fatal(err)
	}
	s := open(t, Config{MaxModules: 2})
	for line := range strings.Lines(string(text)) {
		var seed uint64
		var want []byte
		if _, err := fmt.Sscanf(line, "%d %x", &seed, &want); err != nil {
			t.Fatal(err)
		}
		k, input := wgsl.SampleShared(seed)
		out := runTwin(t, s, k, input)
		if got := sha256.Sum256(out); !bytes.Equal(got[:], want) {
			t.Errorf("seed %d: the twin's output differs from the recorded one", seed)
		}
		checkMeteredTwin(t, s, k, input, out)
	}
}

func checkMeteredTwin(t *testing.T, s *Sandbox, k *wgsl.Kernel, input, want []byte) {
	t.Helper()
	plain, _, _ := k.Twin()
	metered, err := wasm.Rewrite(plain, wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	name := wasm.Name(metered)
	if err := s.Load(t.Context(), name, metered); err != nil {
		t.Fatal(err)
	}
	got, err := s.Run(t.Context(), Task{Module: name, Input: input, FuelLimit: 1 << 40})
	if err != nil || got.Status != OK || !bytes.Equal(got.Output, want) {
		t.Fatalf("with ordinary metering, the kernel fails or its output differs: %s, %s: %v\n%s", got.Status, got.Detail, err, k.Plan().Shader)
	}
	if used := got.FuelUsed; used > k.Cost()+16 || used < k.Cost()/1000 { // the cost excludes shardy_alloc
		t.Errorf("used %d fuel, but the lint predicted %d\n%s", used, k.Cost(), k.Plan().Shader)
	}
}
