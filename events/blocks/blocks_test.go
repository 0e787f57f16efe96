package blocks

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"
)

// mixed returns content whose blocks are alternately text and random bytes.
func mixed(size int) []byte {
	content := bytes.Repeat([]byte("a line of text\n"), size/15+1)[:size]
	random := rand.NewChaCha8([32]byte{1})
	for i := uint32(1); int(i) < Count(uint64(size)); i += 2 {
		_, _ = random.Read(At(content, i))
	}
	return content
}

func TestDownloadReturnsItsContent(t *testing.T) {
	for _, size := range []int{1, Size - 1, Size, Size + 1, 4*Size + 17} {
		for _, memory := range []int{0, 2 * Size} {
			content := mixed(size)
			var body bytes.Buffer
			if err := NewSender(memory).Send(&body, bytes.NewReader(content), uint64(size)); err != nil {
				t.Fatal(err)
			}
			if compressed := body.Len() < size; compressed != (memory > 0 && size > 1) {
				t.Errorf("%d bytes with %d of memory: the body has %d bytes", size, memory, body.Len())
			}
			var r Receiver
			for i := range uint32(Count(uint64(size))) {
				if got, err := r.Next(&body, Len(uint64(size), i)); err != nil || !bytes.Equal(got, At(content, i)) {
					t.Fatalf("%d bytes with %d of memory: block %d differs (%v)", size, memory, i, err)
				}
			}
			if body.Len() > 0 {
				t.Errorf("%d bytes: %d are left in the body", size, body.Len())
			}
		}
	}
}

func TestShortContentFailsDownload(t *testing.T) {
	for _, memory := range []int{0, 2 * Size} {
		if err := NewSender(memory).Send(new(bytes.Buffer), bytes.NewReader(mixed(Size+5)), Size+6); err == nil {
			t.Errorf("with %d bytes of memory, a missing byte is not reported", memory)
		}
	}
}

func TestCheckAcceptsOnlyTheListedBlock(t *testing.T) {
	content := mixed(2*Size + 1000)
	size := uint64(len(content))
	list := HashesOf(content)
	if !list.Covers(size) || list.Covers(size+Size) || list.Covers(2*Size) {
		t.Fatal("the list covers the wrong sizes")
	}
	for i := range uint32(3) {
		for _, coded := range [][]byte{At(content, i), Pad(Encode(nil, At(content, i)), Len(size, i))} {
			if err := list.Check(size, i, coded); err != nil {
				t.Errorf("block %d: %v", i, err)
			}
		}
	}
	for name, c := range map[string]struct {
		index uint32
		coded []byte
	}{
		"another block":   {1, At(content, 0)},
		"no such block":   {3, nil},
		"empty":           {0, nil},
		"too long":        {2, At(content, 0)},
		"no padding":      {0, Encode(nil, At(content, 0))},
		"truncated frame": {0, Pad(Encode(nil, At(content, 0))[:20], Size)},
		"shorter content": {0, Pad(Encode(nil, At(content, 0)[:Size-1]), Size)},
		"a gibibyte":      {0, bytes.Repeat(Encode(nil, make([]byte, Size)), 1024)},
	} {
		if err := list.Check(size, c.index, c.coded); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}

func FuzzReceiver(f *testing.F) {
	var body bytes.Buffer
	if err := NewSender(2*Size).Send(&body, bytes.NewReader(mixed(5000)), 5000); err != nil {
		f.Fatal(err)
	}
	f.Add(body.Bytes(), uint16(5000))
	var r Receiver
	f.Fuzz(func(t *testing.T, body []byte, n uint16) {
		if block, err := r.Next(bytes.NewReader(body), int(n)); err == nil && len(block) != int(n) {
			t.Fatalf("got %d bytes, want %d", len(block), n)
		}
	})
}
