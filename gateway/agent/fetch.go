package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"
)

// stallTimeout limits how long a request for a blob may receive nothing.
const stallTimeout = 30 * time.Second

var errStalled = fmt.Errorf("no data arrived for %s", stallTimeout)

// watchedBody postpones a timer by stallTimeout whenever data arrives.
type watchedBody struct {
	io.Reader
	stall *time.Timer
}

func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if n > 0 {
		b.stall.Reset(stallTimeout)
	}
	return n, err
}

// unfinishedDownload keeps the start of the last download that failed. On a slow link, a download
// can take longer than the tasks that wait for it are given.
type unfinishedDownload struct {
	mu   sync.Mutex
	name [32]byte // guarded by mu
	data []byte   // guarded by mu
}

func (u *unfinishedDownload) keep(name [32]byte, data []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(data) > 0 {
		u.name, u.data = name, data
	}
}

// take removes and returns the start of the named blob, or returns nil.
func (u *unfinishedDownload) take(name [32]byte) (data []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.name == name {
		data, u.data = u.data, nil
	}
	return data
}

// fetch downloads a blob from the current orchestrator or, failing that, from others. All
// orchestrators of one deployment can read the same blobs. An interrupted download resumes where it
// stopped, even if it failed or its task was cancelled.
func (l *blobStore) fetch(ctx context.Context, name [32]byte, ticket string) (_ []byte, err error) {
	data := l.unfinished.take(name)
	defer func() {
		if err != nil {
			l.unfinished.keep(name, data)
		}
	}()
	from := append([]gatewayAddr{l.gateways.current()}, l.gateways.others()...)
	for _, addr := range from[:min(len(from), maxFetchSources)] {
		for {
			before := len(data)
			var failed error
			if data, failed = l.fetchFrom(ctx, addr.base, name, ticket, data); failed == nil {
				return data, nil
			}
			if ctx.Err() != nil {
				return nil, errors.Join(err, failed)
			}
			if len(data) <= before { // This attempt added no bytes, so try the next orchestrator.
				err = errors.Join(err, failed)
				break
			}
		}
	}
	return nil, err
}

// fetchFrom downloads a blob from one orchestrator, continuing after the bytes in have. On error it
// returns the bytes received so far, which may be none.
func (l *blobStore) fetchFrom(ctx context.Context, base string, name [32]byte, ticket string, have []byte) ([]byte, error) {
	blobURL := base + "/blob/" + hex.EncodeToString(name[:])
	if ticket != "" {
		blobURL += "?ticket=" + url.QueryEscape(ticket)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer stall.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, blobURL, nil)
	if err != nil {
		return have, err
	}
	if len(have) > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", len(have)))
	}
	resp, err := l.cfg.HTTP.Do(req)
	if err != nil {
		return have, fmt.Errorf("fetch blob: %w", err)
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusOK:
		have = nil
	case resp.StatusCode == http.StatusPartialContent && len(have) > 0:
	case resp.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		have = nil // No other status says that these bytes are of no use.
		fallthrough
	default:
		return have, fmt.Errorf("fetch blob %x: HTTP status %d", name[:4], resp.StatusCode)
	}
	rest, err := io.ReadAll(io.LimitReader(watchedBody{resp.Body, stall}, int64(l.cfg.MaxBlob)+1-int64(len(have))))
	data := append(have, rest...)
	if err != nil && uint64(len(data)) <= l.cfg.MaxBlob {
		return data, fmt.Errorf("fetch blob: %w", err)
	}
	if uint64(len(data)) > l.cfg.MaxBlob || sha256.Sum256(data) != name {
		return nil, fmt.Errorf("%w: %x", ErrBlob, name[:4])
	}
	return data, nil
}
