package provenance

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/client"
)

func encodedExample(t testing.TB) string {
	t.Helper()
	s := Statement{Subject: List[File]{NewFile("out", Sum{1})}, Run: Run{
		Directory: ".",
		Command:   List[string]{"run", "a.py"},
		Stages:    List[Stage]{{Module: Sum{2}, Fuel: 1 << 60, Runtime: Runtime{Name: "python"}}},
		Inputs:    List[File]{NewFile("in", Sum{3})},
		Chunks:    List[Sum]{{4}, {5}},
		Outputs:   List[Output]{{SHA256: Sum{6}, Size: 7}, {Failure: "trap"}},
	}}
	data, err := s.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestParseRefusesInvalidStatements(t *testing.T) {
	for old, invalid := range map[string]string{
		`provenance/v1`:    `provenance/v2`,
		`Statement/v1`:     `Link`,
		`"name":"in"`:      `"name":"/in"`,
		`"name":"out"`:     `"name":"\\\\server\\out"`,
		`"directory":"."`:  `"directory":"/"`,
		`"python"`:         `"python-/../../own"`,
		`"size":7`:         `"size":1099511627776`,
		`"failure":"trap"`: `"failure":"trap","size":1`,
		`"chunks":["04`:    `"chunks":["0404`,
		`"outputs":`:       `"intermediate":[{"failure":"trap"}],"outputs":`,
		`"chunks"`:         `"other"`,
		`["run","a.py"]`:   `{"run":"a.py"}`,
		`"a.py"`:           `"` + strings.Repeat("a", maxCommandBytes) + `"`,
	} {
		if _, err := Parse([]byte(strings.Replace(encodedExample(t), old, invalid, 1))); err == nil {
			t.Errorf("%.40s was accepted", invalid)
		}
	}
}

func TestEmptyElementsDoNotFillTheMemory(t *testing.T) {
	data := []byte(`{"predicate":{"stages":[` + strings.Repeat("{},", 1<<20) + `{}]}}`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := Parse(data)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; err == nil || used > uint64(len(data)) {
		t.Errorf("got %v after allocating %d bytes", err, used)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(encodedExample(f)))
	f.Add([]byte(`{"subject":[null],"predicate":{"chunks":null,"concatenated":true}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := Parse(bytes.Clone(data))
		if err != nil {
			return
		}
		s.enveloped = false
		s.Unstored()
		s.storedOutputs(t.Context(), "run.json")
		encoded, err := json.Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := Parse(encoded); err != nil || !reflect.DeepEqual(s, again) {
			t.Errorf("%s has changed: %v", encoded, err)
		}
	})
}

func TestDrawIsUniform(t *testing.T) {
	var counts [10]int
	for range 10_000 {
		for i, drawn := range draw(len(counts), 3) {
			if drawn {
				counts[i]++
			}
		}
	}
	total := 0
	for i, n := range counts {
		total += n
		if n < 2650 || n > 3350 { // This is more than seven standard deviations.
			t.Errorf("chunk %d was drawn %d times", i, n)
		}
	}
	if total != 30_000 {
		t.Errorf("%d chunks were drawn", total)
	}
}

func TestLargeChunkAndOutputAreNotReadIntoMemory(t *testing.T) {
	data := make([]byte, 2*maxChunkBytes)
	sum := Sum(sha256.Sum256(data))
	file := filepath.Join(t.TempDir(), "p.json")
	if err := os.WriteFile(file+OutputsSuffix, data, 0o600); err != nil {
		t.Fatal(err)
	}
	s := &Statement{}
	s.Outputs = []Output{{SHA256: sum, Size: uint64(len(data))}}
	outputs, _ := s.storedOutputs(t.Context(), file)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	output, err := outputs.Section(0)
	if err != nil {
		t.Fatal(err)
	}
	chunk, got, err := readChunk(t.Context(), client.Chunk{Size: len(data), Source: output})
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; err != nil || got != sum || allocated > maxChunkBytes {
		t.Errorf("%d bytes were allocated: %v", allocated, err)
	}

	data[7]++
	if err := os.WriteFile(file+OutputsSuffix, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := outputs.Section(0); err == nil {
		t.Error("a changed output was accepted")
	}
	for _, err = range chunk.source.Load(t.Context()) {
	}
	if err == nil {
		t.Error("a chunk that has changed since its comparison would be computed")
	}
}
