package client

import (
	"bytes"
	"context"
	"errors"
	"io"

	"connectrpc.com/connect"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ErrResultChanged means that a job's output was corrected while its download was interrupted.
var ErrResultChanged = errors.New("the job's output was corrected during the download: discard it, and download it again")

// WriteResult writes the output of a verified job and returns its size. After a lost connection it continues where it
// stopped. warning is set if the verdict depends on workers that have since been caught or banned.
func (c *Client) WriteResult(ctx context.Context, job string, to io.Writer) (size uint64, warning string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	counter := &countingWriter{Writer: to}
	var sum []byte
	changed := false
	open := func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.DownloadResultResponse], error) {
		return c.DownloadResult(ctx, &operatorv1.DownloadResultRequest{Id: job, Offset: counter.n})
	}
	size, err = Download(ctx, c, counter, open, func(m *operatorv1.DownloadResultResponse) []byte {
		if m.Warning != "" {
			warning = m.Warning
		}
		if len(m.Sha256) > 0 {
			changed = changed || sum != nil && !bytes.Equal(sum, m.Sha256)
			sum = m.Sha256
		}
		if changed {
			cancel(ErrResultChanged)
			return nil
		}
		return m.Data
	})
	if changed || size > 0 && connect.CodeOf(err) == connect.CodeInvalidArgument { // The offset lies beyond the new output.
		err = ErrResultChanged
	}
	return size, warning, err
}
