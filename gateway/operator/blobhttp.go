package operator

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/download"
	"github.com/shardy-network/orchestrator/gateway/mirror"
)

const (
	mirrorRoute = "GET " + mirror.Path + "{sha256}"

	// compressedBytes limits the memory for compressed blobs.
	compressedBytes = 256 << 20
	// compressTimeout limits the time for reading a blob that is to be compressed.
	compressTimeout = 10 * time.Second
	// blockBufferBytes limits the memory for compressing the downloads in blocks.
	blockBufferBytes = 64 << 20
)

// A blobServer serves blobs by their hash over plain HTTP, to workers, mirrors and operators.
type blobServer struct {
	blobs        Blobs
	public       func(sum [32]byte) bool                      // may be nil
	publicModule func(ctx context.Context, sum [32]byte) bool // may be nil
	ticket       func(sum [32]byte, ticket string) bool       // may be nil
	mirrorTicket func(sum [32]byte, ticket string) bool       // may be nil
	address      func(r *http.Request) netip.Prefix
	closed       context.Context // ends when the API is closed
	auth         *authenticator
	content      *contentStore
	modules      *moduleRegistry

	compressed *download.GzipCache
	blocks     *blocks.Sender
	downloads  downloadCounts
}

func newBlobServer(c *components) *blobServer {
	return &blobServer{
		blobs:        c.deps.Blobs,
		public:       c.deps.Public,
		publicModule: c.deps.PublicModule,
		ticket:       c.deps.Ticket,
		mirrorTicket: c.deps.MirrorTicket,
		address:      c.deps.Address,
		closed:       c.closed,
		auth:         c.auth,
		content:      c.content,
		modules:      c.modules,
		compressed:   download.NewGzipCache(compressedBytes),
		blocks:       blocks.NewSender(blockBufferBytes),
	}
}

// blobAccess is the reason why a request may have a blob.
type blobAccess int

const (
	accessByToken blobAccess = iota
	accessByTicket
	accessByMirrorTicket
	accessPublic
)

func (b blobAccess) cacheControl() string {
	switch b {
	case accessPublic:
		return "public, max-age=31536000, immutable"
	case accessByMirrorTicket: // The age limits how long a mirror serves deleted content.
		return "public, max-age=86400, immutable"
	}
	return "private, no-store"
}

func isBlobPath(path string) bool {
	return strings.HasPrefix(path, "/blob/") || strings.HasPrefix(path, mirror.Path)
}

// mayFetch authorises a download of a blob by its hash. Modules are public unless pools protect them.
// Those modules and a job's shared data require the ticket that a worker receives with its task, and
// everything else is restricted to admins and operators. Clients use DownloadResult for the results
// of their jobs instead.
func (bs *blobServer) mayFetch(sum [32]byte, r *http.Request) (_ blobAccess, status int, err error) {
	if t := r.URL.Query().Get("ticket"); t != "" && bs.ticket != nil && bs.ticket(sum, t) {
		return accessByTicket, 0, nil
	}
	module := bs.modules.admitted(sum[:])
	publicModule := module && (bs.publicModule == nil || bs.publicModule(r.Context(), sum))
	if publicModule || bs.public != nil && bs.public(sum) {
		return accessPublic, 0, nil
	}
	c, status, err := bs.auth.identifyHTTP(r)
	if err != nil {
		return accessByToken, status, err
	}
	if !c.Is(access.Staff) && (!module || !bs.content.mayReadModule(r.Context(), c, sum)) {
		return accessByToken, http.StatusForbidden, errRole
	}
	if c.limit != nil && !c.limit.Allow() {
		return accessByToken, http.StatusTooManyRequests, errRate
	}
	return accessByToken, 0, nil
}

// mayMirror authorises a download by a mirror. It ignores tokens and other tickets, so that no request can
// bring an input, an output or the content of a pool into a mirror's cache.
func (bs *blobServer) mayMirror(sum [32]byte, r *http.Request) (_ blobAccess, status int, err error) {
	if bs.mirrorTicket == nil || !bs.mirrorTicket(sum, r.URL.Query().Get("ticket")) {
		return accessByMirrorTicket, http.StatusForbidden, errors.New("the request has no valid mirror ticket, or mirrors are not in use")
	}
	return accessByMirrorTicket, 0, nil
}

func (bs *blobServer) serveBlob(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store") // This applies to errors.
	authorise := bs.mayFetch
	if r.Pattern == mirrorRoute {
		authorise = bs.mayMirror
		w.Header().Set("Access-Control-Allow-Origin", "*")
	}
	name, err := hex.DecodeString(r.PathValue("sha256"))
	if err != nil || len(name) != 32 {
		http.Error(w, "the blob name must be a SHA-256 hash in hexadecimal", http.StatusBadRequest)
		return
	}
	sum := [32]byte(name)
	granted, status, err := authorise(sum, r)
	if err != nil {
		if status == http.StatusUnauthorized {
			w.Header().Set("WWW-Authenticate", "Bearer")
		}
		http.Error(w, err.Error(), status)
		return
	}
	address := bs.address(r)
	if !bs.downloads.acquire(address) {
		http.Error(w, "too many downloads from this address; try again later", http.StatusServiceUnavailable)
		return
	}
	defer bs.downloads.release(address)
	if r.URL.Query().Has("block") && r.Pattern != mirrorRoute {
		bs.serveBlocks(w, r, sum)
		return
	}
	content, size, err := bs.blobs.Open(r.Context(), sum)
	if err != nil {
		refuseDownload(w, err)
		return
	}
	defer content.Close()
	w.Header().Set("Cache-Control", granted.cacheControl())
	w.Header().Add("Vary", "Accept-Encoding")
	// Only workers download the same blob many times. A range always refers to the plain content.
	if granted != accessByToken && r.Header.Get("Range") == "" && acceptsGzip(r.Header.Get("Accept-Encoding")) {
		data, release := bs.compressedBlob(sum, size)
		defer release()
		if data != nil {
			w.Header().Set("Content-Encoding", "gzip")
			writeBlob(w, r, fmt.Sprintf(`"%x-gzip"`, sum), bytes.NewReader(data), int64(len(data)))
			return
		}
	}
	writeBlob(w, r, fmt.Sprintf(`"%x"`, sum), content, size)
}

// refuseDownload answers a request whose blob cannot be opened.
func refuseDownload(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, blobs.ErrCorrupt):
		http.Error(w, "the content is damaged in the blob store; upload it again", http.StatusInternalServerError)
	case errors.Is(err, blobs.ErrNotFound):
		http.Error(w, "no such content", http.StatusNotFound)
	case errors.Is(err, events.ErrInvalid):
		http.Error(w, "the content has no such block", http.StatusRequestedRangeNotSatisfiable)
	default:
		_ = toConnect(err) // logs the error if it is internal
		http.Error(w, "the blob store is unavailable", http.StatusServiceUnavailable)
	}
}

// serveBlocks sends a blob from the requested block on; see package blocks.
func (bs *blobServer) serveBlocks(w http.ResponseWriter, r *http.Request, sum [32]byte) {
	first, err := strconv.ParseUint(r.URL.Query().Get("block"), 10, 32)
	if err != nil {
		http.Error(w, "block must be the index of the first block to send", http.StatusBadRequest)
		return
	}
	offset := int64(first) * blocks.Size
	content, size, err := openAt(r.Context(), bs.blobs, sum, offset)
	if err != nil {
		refuseDownload(w, err)
		return
	}
	defer content.Close()
	w.Header().Set("Content-Type", blocks.MediaType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set(blocks.LengthHeader, strconv.FormatInt(size-offset, 10))
	if r.Method == http.MethodHead {
		return
	}
	_ = http.NewResponseController(w).Flush() // The worker can then tell a withheld block from an outage.
	if err := bs.blocks.Send(download.Stepwise(w), content, uint64(size-offset)); err != nil {
		panic(http.ErrAbortHandler)
	}
}

// seekingBlobs is an optional extension of Blobs, with the method of the same name in package blobs.
type seekingBlobs interface {
	OpenAt(ctx context.Context, sum [32]byte, offset int64) (io.ReadCloser, int64, error)
}

// openAt returns a reader of a blob from an offset on, and the size of the whole blob. The error is events.ErrInvalid if
// the offset is beyond its end.
func openAt(ctx context.Context, store Blobs, sum [32]byte, offset int64) (io.ReadCloser, int64, error) {
	if s, ok := store.(seekingBlobs); ok {
		return s.OpenAt(ctx, sum, offset)
	}
	content, size, err := store.Open(ctx, sum)
	if err != nil {
		return nil, 0, err
	}
	if offset < 0 || offset > size {
		err = fmt.Errorf("%w: the offset is %d, but the content has %d bytes", events.ErrInvalid, offset, size)
	} else {
		_, err = io.CopyN(io.Discard, content, offset)
	}
	if err != nil {
		content.Close()
		return nil, 0, err
	}
	return content, size, nil
}

// compressedBlob returns the result of download.GzipCache.Get. Requests share the compression, so it does not
// end with one of them.
func (bs *blobServer) compressedBlob(sum [32]byte, size int64) (data []byte, release func()) {
	return bs.compressed.Get(sum, size, func() (io.ReadCloser, error) {
		ctx, cancel := context.WithTimeout(bs.closed, compressTimeout)
		content, _, err := bs.blobs.Open(ctx, sum)
		if err != nil {
			cancel()
			return nil, err
		}
		return cancellingReader{ReadCloser: content, cancel: cancel}, nil
	})
}

// A cancellingReader ends its context when it is closed.
type cancellingReader struct {
	io.ReadCloser
	cancel context.CancelFunc
}

func (r cancellingReader) Close() error {
	defer r.cancel()
	return r.ReadCloser.Close()
}

// acceptsGzip reports whether an Accept-Encoding header names gzip with a weight other than 0.
func acceptsGzip(header string) bool {
	for item := range strings.SplitSeq(strings.ReplaceAll(header, " ", ""), ",") {
		if coding, weight, weighted := strings.Cut(item, ";q="); coding == "gzip" {
			return !weighted || strings.Trim(weight, "0.") != ""
		}
	}
	return false
}

// writeBlob answers a request with content of the given size, or with the requested range of it.
func writeBlob(w http.ResponseWriter, r *http.Request, etag string, content io.Reader, size int64) {
	h := w.Header()
	h.Set("ETag", etag)
	h.Set("Content-Type", "application/octet-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "sandbox; default-src 'none'")
	if r.Header.Get("If-None-Match") == etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Accept-Ranges", "bytes")
	from, part := parseResumeRange(r.Header.Get("Range"), size)
	h.Set("Content-Length", strconv.FormatInt(size-from, 10))
	if part {
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, size-1, size))
		w.WriteHeader(http.StatusPartialContent)
	}
	if r.Method == http.MethodHead {
		return
	}
	// A truncated or corrupt download must not look complete, so a short or failed copy aborts the
	// connection.
	if n, err := io.CopyN(io.Discard, content, from); err != nil || n != from {
		panic(http.ErrAbortHandler)
	}
	if n, err := io.Copy(download.Stepwise(w), content); err != nil || n != size-from {
		panic(http.ErrAbortHandler)
	}
}

// parseResumeRange parses a Range header of the form "bytes=N-", which resumes an interrupted
// download. For any other range it returns false, and the whole blob is served.
func parseResumeRange(header string, size int64) (from int64, part bool) {
	text, ok := strings.CutPrefix(header, "bytes=")
	text, open := strings.CutSuffix(text, "-")
	from, err := strconv.ParseInt(text, 10, 64)
	if !ok || !open || err != nil || from < 0 || from >= size {
		return 0, false
	}
	return from, true
}
