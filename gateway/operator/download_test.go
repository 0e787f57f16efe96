package operator_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// replacedBlob is a blob store that calls open to read one of its blobs.
type replacedBlob struct {
	operator.Blobs
	sum  [32]byte
	open func() (io.ReadCloser, int64, error)
}

func (b replacedBlob) Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error) {
	if sum == b.sum {
		return b.open()
	}
	return b.Blobs.Open(ctx, sum)
}

// downloadThrough downloads the output of a pipeline whose only chunk is content, which the API reads with open.
func downloadThrough(t *testing.T, content string, open func() (io.ReadCloser, int64, error)) (size int, err error) {
	w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) {
		d.Blobs = replacedBlob{d.Blobs, sha256.Sum256([]byte(content)), open}
	})
	p := submitStreamed(t, w, 1, content)
	p.add(1, false)
	stream := p.follow(&operatorv1.DownloadOutputRequest{}).stream
	for stream.Receive() {
		size += len(stream.Msg().Data)
	}
	return size, stream.Err()
}

func TestDownloadFailsWhenTheStoreEndsEarly(t *testing.T) {
	const content = "the whole content"
	for _, end := range []error{io.ErrUnexpectedEOF, io.EOF} {
		_, err := downloadThrough(t, content, func() (io.ReadCloser, int64, error) {
			return io.NopCloser(io.MultiReader(strings.NewReader(content[:8]), iotest.ErrReader(end))), int64(len(content)), nil
		})
		if connect.CodeOf(err) != connect.CodeUnavailable {
			t.Errorf("half the content and %q: got %v, want Unavailable", end, err)
		}
	}
}

// A client that has all bytes of a corrupt chunk could resume after it, so the last ones must not arrive.
func TestDownloadOfCorruptContentFailsBeforeItsEnd(t *testing.T) {
	const part = 256 << 10
	for _, c := range []struct{ size, stored int }{{9, 9}, {part, part}, {2 * part, 2 * part}, {part + 9, part + 9}, {9, 5}, {9, 0}, {9, 20}} {
		content, dir := strings.Repeat("a", c.size), t.TempDir()
		store, err := blobs.Open(t.Context(), dir, blobs.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		ref, err := store.Put(t.Context(), []byte(content))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, blobs.Key(ref.Sum)), bytes.Repeat([]byte("b"), c.stored), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		size, err := downloadThrough(t, content, func() (io.ReadCloser, int64, error) { return store.Open(t.Context(), ref.Sum) })
		if connect.CodeOf(err) != connect.CodeDataLoss || size >= c.size {
			t.Errorf("%+v: received %d bytes and %v, want fewer and DataLoss", c, size, err)
		}
	}
}
