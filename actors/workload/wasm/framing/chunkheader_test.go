package framing

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	reflect "reflect"
	"testing"
)

func TestVectors(t *testing.T) {
	data, err := os.ReadFile("testdata/vectors.json")
	var vectors []struct {
		Env, Args    []string
		Files        []struct{ Path, Text string }
		Input, Chunk string
	}
	if err := cmp.Or(err, json.Unmarshal(data, &vectors)); err != nil {
		t.Fatal(err)
	}
	for _, v := range vectors {
		h := Header{Env: v.Env, Args: v.Args}
		for _, f := range v.Files {
			h.Files = append(h.Files, File{Path: f.Path, Data: []byte(f.Text)})
		}
		if got := string(h.Append(nil)) + v.Input; got != v.Chunk {
			t.Errorf("got %q, want %q", got, v.Chunk)
		}
		got, input, err := CutHeader([]byte(v.Chunk))
		if err != nil || string(input) != v.Input || fmt.Sprintf("%q", got) != fmt.Sprintf("%q", h) {
			t.Errorf("%q: got %q, %q, %v", v.Chunk, got, input, err)
		}
	}
}

func FuzzCut(f *testing.F) {
	f.Add([]byte("=ax\x00A=b\x00=fa\x00\x01\x00\x00\x00x\x00rest"))
	f.Fuzz(func(t *testing.T, chunk []byte) {
		h, input, err := CutHeader(chunk)
		if err != nil {
			return
		}
		encoded := h.Append(nil)
		if again, _, err := CutHeader(encoded); err != nil || !reflect.DeepEqual(h, again) || len(encoded)+len(input) != len(chunk) {
			t.Errorf("got %q, then %q, %v", h, again, err)
		}
	})
}
