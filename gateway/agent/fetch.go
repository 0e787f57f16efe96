package agent

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/gateway/mirror"
)

const (
	// stallTimeout limits how long a request for a blob may receive nothing.
	stallTimeout = 30 * time.Second
	// reportInterval is the time between two reports of a download to the orchestrator.
	reportInterval = time.Second
	// minMirrorBytes is the amount that a mirror's broken response must have added for it to be asked again.
	minMirrorBytes = mebibyte
	// minWindowBytes is the amount that a mirror must deliver in each mirror.Window once the orchestrators have failed.
	minWindowBytes = 160 << 10
)

var (
	errStalled = fmt.Errorf("no data arrived for %s", stallTimeout)
	errSlow    = errors.New("another source may be faster")
)

// A blobRef names a blob and says where to get it.
type blobRef struct {
	name         [32]byte
	size         uint64 // in bytes; 0 if unknown
	ticket       string // for orchestrators only
	mirrors      []string
	mirrorTicket string
}

// A partialBlob is the start of a blob.
type partialBlob struct {
	data    []byte
	mirrors []string // those that have contributed to data
}

// unfinishedDownload keeps the start of the last download that failed. On a slow link, a download
// can take longer than the tasks that wait for it are given.
type unfinishedDownload struct {
	mu   sync.Mutex
	name [32]byte    // guarded by mu
	part partialBlob // guarded by mu
}

func (u *unfinishedDownload) keep(name [32]byte, part partialBlob) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(part.data) > 0 {
		u.name = name
		u.part = part
	}
}

// take removes and returns the start of the named blob, which may be empty.
func (u *unfinishedDownload) take(name [32]byte) (part partialBlob) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.name == name {
		part = u.part
		u.part = partialBlob{}
	}
	return part
}

// A download is the state of one call of fetch.
type download struct {
	store *blobStore
	ref   blobRef
	part  partialBlob
	// sources and gateways hold those that have not failed. The source mirror.Orchestrator stands for
	// the first gateway.
	sources  []string
	gateways []gatewayAddr
}

// fetch downloads a blob from a mirror, from the current orchestrator or from another one. All
// orchestrators of one deployment can read the same blobs. An interrupted download resumes where it
// stopped, at any source, even if it failed or its task was cancelled.
func (l *blobStore) fetch(ctx context.Context, ref blobRef) ([]byte, error) {
	gateways := append([]gatewayAddr{l.gateways.current()}, l.gateways.others()...)
	d := download{
		store:    l,
		ref:      ref,
		part:     l.unfinished.take(ref.name),
		gateways: gateways[:min(len(gateways), maxFetchSources)],
	}
	if mirror.Check(ref.mirrors) == nil {
		d.sources = slices.Clone(ref.mirrors)
	}
	d.sources = append(d.sources, mirror.Orchestrator)
	var failures error // of orchestrators; the operator must not learn what a mirror's address has answered
	for len(d.sources) > 0 && ctx.Err() == nil {
		source := l.ranking.Best(d.sources, time.Now())
		before := len(d.part.data)
		err := d.request(ctx, source)
		added := len(d.part.data) - before
		if added > 0 && source != mirror.Orchestrator && !slices.Contains(d.part.mirrors, source) {
			d.part.mirrors = append(d.part.mirrors, source)
		}
		if err == nil {
			l.ranking.Delivered(source)
			return d.part.data, nil
		}
		if errors.Is(err, ErrBlob) {
			added = 0
			if d.discard(err) {
				continue
			}
		}
		switch {
		case errors.Is(err, errSlow) || ctx.Err() != nil:
		case source != mirror.Orchestrator && added < minMirrorBytes:
			d.dropMirror(source, err)
		case added == 0:
			failures = errors.Join(failures, err)
			d.dropGateway()
		}
	}
	l.unfinished.keep(ref.name, d.part)
	return nil, errors.Join(failures, context.Cause(ctx))
}

// discard drops wrong data and the mirrors that it came from. It reports whether there were any.
func (d *download) discard(cause error) bool {
	suspects := d.part.mirrors
	d.part = partialBlob{}
	for _, source := range suspects {
		d.store.ranking.Wrong(source, time.Now())
		d.dropMirror(source, cause)
	}
	return len(suspects) > 0
}

func (d *download) dropMirror(source string, cause error) {
	d.store.cfg.Log.Warn("cannot download from a mirror; trying the next source", "mirror", source, "error", cause)
	d.sources = slices.DeleteFunc(d.sources, func(s string) bool { return s == source })
}

func (d *download) dropGateway() {
	d.gateways = d.gateways[1:]
	if len(d.gateways) == 0 {
		d.sources = d.sources[:len(d.sources)-1]
	}
}

// request asks a source for the rest of the blob, and appends what arrives. It returns nil if the blob
// is then complete and verified, and ErrBlob if the data is of no use.
func (d *download) request(ctx context.Context, source string) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var received atomic.Int64
	watcher.Go(func() { cancel(d.watch(ctx, source, &received)) })
	resp, err := d.send(ctx, source)
	if err == nil {
		defer resp.Body.Close()
		err = d.receive(resp.StatusCode, mirror.CountedBody(resp.Body, &received))
	}
	if err == nil {
		return nil
	}
	if !errors.Is(err, ErrBlob) {
		err = cmp.Or(context.Cause(ctx), err)
	}
	return fmt.Errorf("fetch blob %x: %w", d.ref.name[:4], err)
}

// send starts a request. The transport asks for gzip and decodes it, unless the request has a range, so
// all offsets and limits refer to the plain content.
func (d *download) send(ctx context.Context, source string) (*http.Response, error) {
	address := source + mirror.Path
	ticket := d.ref.mirrorTicket
	do := d.store.mirrors.RoundTrip
	if source == mirror.Orchestrator {
		address = d.gateways[0].base + "/blob/"
		ticket = d.ref.ticket
		do = d.store.client.Do
	}
	address += hex.EncodeToString(d.ref.name[:])
	if ticket != "" {
		address += "?ticket=" + url.QueryEscape(ticket)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	if have := len(d.part.data); have > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", have))
	}
	return do(req)
}

// receive appends the body of a response, and verifies the blob.
func (d *download) receive(status int, body io.Reader) error {
	have := int64(len(d.part.data))
	switch {
	case status == http.StatusOK: // The server may have ignored a range.
		if _, err := io.CopyN(io.Discard, body, have); errors.Is(err, io.EOF) {
			return ErrBlob
		} else if err != nil {
			return err
		}
	case status == http.StatusPartialContent && have > 0:
	case status == http.StatusRequestedRangeNotSatisfiable:
		return ErrBlob
	default:
		return fmt.Errorf("HTTP status %d", status)
	}
	maxBlob := d.store.cfg.MaxBlob
	limit := int64(min(cmp.Or(d.ref.size, maxBlob), maxBlob))
	buf := bytes.NewBuffer(d.part.data)
	if d.ref.size > 0 {
		buf.Grow(int(max(limit-have, 0)) + bytes.MinRead)
	}
	_, err := buf.ReadFrom(io.LimitReader(body, limit+1-have))
	d.part.data = buf.Bytes()
	switch {
	case int64(len(d.part.data)) > limit:
		return ErrBlob
	case sha256.Sum256(d.part.data) == d.ref.name:
		return nil
	}
	return cmp.Or(err, ErrBlob)
}

// watch reports a request to the orchestrator until ctx ends, or returns the reason to abandon it.
func (d *download) watch(ctx context.Context, source string, received *atomic.Int64) error {
	tick := time.NewTicker(reportInterval)
	defer tick.Stop()
	ranking := &d.store.ranking
	fill := ranking.FillTime(source, d.ref.size)
	var elapsed, silence time.Duration
	var inWindow int64
	for silence < stallTimeout {
		d.store.onDownload(d.ref.name)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		n := received.Swap(0)
		if n == 0 && elapsed == 0 && fill > 0 {
			fill -= reportInterval
			continue
		}
		elapsed += reportInterval
		silence += reportInterval
		if n > 0 {
			inWindow += n
			silence = 0
		}
		if elapsed%mirror.Window != 0 {
			continue
		}
		if ranking.Measured(source, inWindow, time.Now()) && ranking.Best(d.sources, time.Now()) != source {
			return errSlow
		}
		// A mirror could otherwise occupy the blob for ever. The next download asks the orchestrators again.
		if len(d.gateways) == 0 && inWindow < minWindowBytes {
			return fmt.Errorf("only %d bytes arrived in %s", inWindow, mirror.Window)
		}
		inWindow = max(inWindow-mirror.SlowBytes, 0) // A fast start makes up for a short pause.
	}
	return errStalled
}
