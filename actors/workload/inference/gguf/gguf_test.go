package gguf_test

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
)

func smallFile() *gguftest.File {
	return &gguftest.File{
		Metadata: map[string]any{"count": uint32(7), "debt": int32(-2), "name": "x", "list": []int32{-1, 5}, "words": []string{"a", ""}},
		Tensors: []gguftest.Tensor{
			{Name: "first", Dims: []int{8}, Data: make([]byte, 32)},
			{Name: "other", Dims: []int{32, 16}, Type: gguf.Q40, Data: bytes.Repeat([]byte{3}, 16*18)},
		},
	}
}

func TestValuesAndTensorsAreRead(t *testing.T) {
	f, err := gguf.Parse(smallFile().Bytes())
	if err != nil {
		t.Fatal(err)
	}
	count, _ := f.Int("count", 0)
	absent, _ := f.Int("absent", 4)
	list, _ := f.Ints("list")
	words, _ := f.Strings("words")
	if count != 7 || absent != 4 || !slices.Equal(list, []int64{-1, 5}) || !slices.Equal(words, []string{"a", ""}) {
		t.Errorf("got %d, %d, %v and %q", count, absent, list, words)
	}
	if !bytes.Equal(f.Tensors[1].Data, smallFile().Tensors[1].Data) {
		t.Errorf("got the tensor %+v", f.Tensors[1])
	}
	for _, key := range []string{"debt", "name", "list"} {
		if _, err := f.Int(key, 0); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("reading %s as a number: %v", key, err)
		}
	}
}

func TestEveryTruncationIsRefused(t *testing.T) {
	data := smallFile().Bytes()
	for n := range data {
		if _, err := gguf.Parse(data[:n]); err == nil {
			t.Errorf("%d of %d bytes are accepted", n, len(data))
		}
	}
}

func TestDamageIsNamed(t *testing.T) {
	whole := smallFile().Bytes()
	other := bytes.Index(whole, []byte("other")) + len("other") // Its rank, dimensions, type and offset follow.
	for want, damage := range map[string]func(data []byte){
		"big-endian":           func(data []byte) { binary.BigEndian.PutUint32(data[4:], 3) },
		"version 1":            func(data []byte) { data[4] = 1 },
		"tensors, but":         func(data []byte) { data[14] = 1 },
		"two tensors named":    func(data []byte) { copy(data[other-5:], "first") },
		"has 9 dimensions":     func(data []byte) { data[other] = 9 },
		"a multiple of 32":     func(data []byte) { data[other+4] = 16 },
		"has a dimension of":   func(data []byte) { data[other+19] = 1 },
		"overlaps":             func(data []byte) { data[other+24] = 0 },
		`the key "name" twice`: func(data []byte) { copy(data[bytes.Index(data, []byte("list")):], "name") },
	} {
		data := bytes.Clone(whole)
		damage(data)
		if _, err := gguf.Parse(data); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(smallFile().Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		file, err := gguf.Parse(data)
		if err != nil {
			return
		}
		size := 0
		for _, tensor := range file.Tensors {
			size += len(tensor.Data)
		}
		for _, key := range file.Keys() {
			texts, _ := file.Strings(key)
			numbers, _ := file.Ints(key)
			floats, _ := file.Floats(key)
			size += len(texts) + len(numbers) + len(floats)
		}
		if size > len(data) {
			t.Errorf("%d bytes have %d of content", len(data), size)
		}
	})
}
