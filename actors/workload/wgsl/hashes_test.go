package wgsl

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

// TestModuleHashesAreStable checks that a source compiles to the same bytes in every release. A
// module's name is the hash of those bytes, and jobs and event logs refer to it, so the hashes here
// must never change.
func TestModuleHashesAreStable(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{
		"counted": "1f3e4ba6aa9f7f5602cde2c6f71145608565b7289af64fa561964bbc2b0597fb", // the example in the manual
		"primes":  "15e02b21f538b4873fcd249c6ae8e3447af8f8c6006e235620b4445939cdce8e",
		"hash":    "bc8453ae58d47ff1351d74df773279a6dbaee36c1786c259e0d6c40ca20ee468",
		"matmul":  "06e24fbb475b775241e4e645f4aadab92fac189f9debea919c1a3a226029568b",
		"reduce":  "cc843bba89276a80b8f46aaab0f80f49a50dd10ef1b8b9e9218cc5324e38dc49",
	} {
		text, err := os.ReadFile("testdata/" + file + ".wgsl")
		if err != nil {
			t.Fatal(err)
		}
		_, twin, _ := parsed(t, string(text)).Twin()
		if name := wasm.Name(twin); hex.EncodeToString(name[:]) != want {
			t.Errorf("%s has hash %x, want %s", file, name, want)
		}
	}
	all := sha256.New()
	for seed := range uint64(40) {
		k, _ := Sample(seed)
		_, twin, _ := k.Twin()
		all.Write(twin)
	}
	if sum, want := hex.EncodeToString(all.Sum(nil)), "cdeb7b6478ae9f38c5789a253cf4d7b6e95aac5ca361a3b99408ee0f77e63fd9"; sum != want {
		t.Errorf("the twins of the random kernels have hash %s, want %s", sum, want)
	}
}
