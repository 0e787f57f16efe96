package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestAssemblyIsCurrentAndPortable(t *testing.T) {
	soaktest.SkipShort(t)
	files, err := generate()
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got, err := os.ReadFile(filepath.Join("..", name)); !bytes.Equal(got, want) {
			t.Errorf("%s is outdated: run go generate (read error: %v)", name, err)
		}
	}
	// The register allocator does not know that a CPU without AVX-512 has only 16 vector registers.
	if found := regexp.MustCompile(`AVX512|\b([XY](1[6-9]|[23]\d)|[ZK]\d+)\b`).Find(files["avx2_amd64.s"]); found != nil {
		t.Errorf("the code for AVX2 uses %s", found)
	}
	if bytes.Contains(files["avx512_amd64.s"], []byte("VNNI")) { // Each function's comment names the extensions that it requires.
		t.Error("the code for AVX-512 requires VNNI")
	}
}
