package written_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/shardy-network/orchestrator/gateway/written"
)

func TestReadStopsAtTheLimit(t *testing.T) {
	for _, size := range []int64{0, 1, 2, 4098, 4099, 100_000} {
		text := strings.Repeat("1234567", 20_000)[:size]
		for limit := max(size-1, 0); limit <= size+1; limit++ {
			for _, r := range []io.Reader{strings.NewReader(text), iotest.DataErrReader(strings.NewReader(text))} {
				got, err := written.Read(r, "input", limit)
				if errors.Is(err, written.ErrTooLarge) != (size > limit) || size <= limit && string(got) != text {
					t.Errorf("%d bytes with the limit %d: got %d, %v", size, limit, len(got), err)
				}
			}
		}
	}
	if _, err := written.Read(iotest.ErrReader(io.ErrUnexpectedEOF), "input", 9); err == nil {
		t.Error("a truncated stream was accepted")
	}
}

func TestOversizedFileIsNotRead(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "large"))
	if err == nil {
		defer f.Close()
		err = f.Truncate(1001)
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = written.Read(f, "large", 1000)
	if read, _ := f.Seek(0, io.SeekCurrent); read != 0 || !errors.Is(err, written.ErrTooLarge) {
		t.Errorf("%v after %d bytes", err, read)
	}
}
