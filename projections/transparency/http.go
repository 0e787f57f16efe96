package transparency

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/events"
)

const (
	// maxConcurrentRequests limits the requests that read tiles and records at the same time.
	// Further requests wait.
	maxConcurrentRequests = 8
	// cacheForever is the Cache-Control value for responses that never change.
	cacheForever = "public, max-age=31536000, immutable"
)

// Handler returns an HTTP handler that serves /checkpoint and /tile/ as specified by
// c2sp.org/tlog-tiles, without entry bundles. It also serves proofs:
//
//	GET /proof/inclusion?position=P or ?stream=S&revision=R or ?index=I, optionally with &size=N
//	GET /proof/consistency?from=N&to=M
//
// Proofs are JSON, with hashes in base64. Without a size, an inclusion proof refers to the latest
// checkpoint, which the response includes. A hash reveals nothing about a record unless the client
// can guess the whole record. A request by stream and revision reveals whether that record exists.
// A request for dropped history gets status 410.
func (t *Tree) Handler() http.Handler { return t.HandlerHiding(nil) }

// HandlerHiding is like Handler, but answers a request by stream and revision as if the record did
// not exist if hide reports true. The record is then not looked up, so that the time of the answer
// does not depend on its existence. Calls of hide count towards the limit on concurrent requests, so
// it may read the log. It may be nil.
func (t *Tree) HandlerHiding(hide func(ctx context.Context, stream string, rev uint64) (bool, error)) http.Handler {
	s := &server{t: t, hide: hide, slots: make(chan struct{}, maxConcurrentRequests)}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /checkpoint", s.checkpoint)
	mux.HandleFunc("GET /tile/", s.limited(s.tile))
	mux.HandleFunc("GET /proof/inclusion", s.limited(s.inclusion))
	mux.HandleFunc("GET /proof/consistency", s.limited(s.consistency))
	return mux
}

type server struct {
	t     *Tree
	slots chan struct{}
	hide  func(ctx context.Context, stream string, rev uint64) (bool, error) // may be nil
}

// A response is the answer to a successful request.
type response struct {
	contentType  string
	cacheControl string
	body         []byte
}

func (res response) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", res.contentType)
	w.Header().Set("Cache-Control", res.cacheControl)
	w.Write(res.body) // an error means that the client has disconnected
}

// limited computes a response within the limit on concurrent requests. It writes the response outside
// that limit, because a few clients that do not read could otherwise stop all others.
func (s *server) limited(respond func(*http.Request) (response, error)) http.HandlerFunc {
	withSlot := func(r *http.Request) (response, error) {
		select {
		case s.slots <- struct{}{}:
			defer func() { <-s.slots }()
			return respond(r)
		case <-r.Context().Done():
			return response{}, r.Context().Err()
		}
	}
	return func(w http.ResponseWriter, r *http.Request) {
		res, err := withSlot(r)
		switch {
		case err == nil:
			res.write(w)
		case r.Context().Err() == nil:
			s.writeError(w, err)
		}
	}
}

func (s *server) checkpoint(w http.ResponseWriter, _ *http.Request) {
	signed, err := s.t.Latest()
	if err != nil {
		s.writeError(w, err)
		return
	}
	response{contentType: "text/plain; charset=utf-8", cacheControl: "no-cache", body: signed}.write(w)
}

func (s *server) tile(r *http.Request) (response, error) {
	level, n, width, err := parseTilePath(r.URL.Path)
	if err != nil {
		return response{}, err
	}
	data, err := s.t.Tile(r.Context(), level, n, width)
	if err != nil {
		return response{}, err
	}
	return response{contentType: "application/octet-stream", cacheControl: cacheForever, body: data}, nil
}

// errPath is returned for a malformed tile path.
var errPath = errors.New("invalid tile path")

// parseTilePath parses /tile/<L>/<N>[.p/<W>].
func parseTilePath(path string) (level int, n int64, width int, err error) {
	rest, ok := strings.CutPrefix(path, "/tile/")
	if !ok || len(rest) > 64 {
		return 0, 0, 0, errPath
	}
	// Package tlog expects the tile height in the path. It is always 8 here.
	tile, err := tlog.ParseTilePath("tile/" + strconv.Itoa(tileHeight) + "/" + rest)
	if err != nil || tile.L < 0 || tile.L > 63 || tile.N < 0 || tile.N > MaxSize {
		return 0, 0, 0, errPath
	}
	return tile.L, tile.N, tile.W, nil
}

// inclusionResponse is the JSON form of an inclusion proof.
type inclusionResponse struct {
	Index      int64       `json:"index"`
	Size       int64       `json:"size"`
	Hashes     []tlog.Hash `json:"hashes"`
	Leaf       tlog.Hash   `json:"leaf_hash"`
	Checkpoint string      `json:"checkpoint,omitempty"` // the signed checkpoint for Size
}

func (s *server) inclusion(r *http.Request) (response, error) {
	q := r.URL.Query()
	index, err := s.index(r.Context(), q)
	if err != nil {
		return response{}, err
	}
	var a inclusionResponse
	var p Proof
	cache := "no-cache"
	if q.Has("size") {
		size, perr := parameter(q, "size")
		if perr != nil {
			return response{}, perr
		}
		cache = cacheForever
		p, err = s.t.ProveAt(r.Context(), index, size)
	} else {
		var signed []byte
		p, signed, err = s.t.Prove(r.Context(), index)
		a.Checkpoint = string(signed)
	}
	if err != nil {
		return response{}, err
	}
	h, err := s.t.published()
	if err != nil {
		return response{}, err
	}
	a.Leaf, err = s.t.publishedTiles(r.Context(), h).leaf(index)
	if err != nil {
		return response{}, err
	}
	a.Index = p.Index
	a.Size = p.Size
	a.Hashes = append([]tlog.Hash{}, p.Hashes...)
	return jsonResponse(cache, a)
}

// index returns the index of the leaf that the query identifies.
func (s *server) index(ctx context.Context, q url.Values) (int64, error) {
	switch {
	case q.Has("index"):
		return parameter(q, "index")
	case q.Has("position"):
		pos, err := strconv.ParseUint(q.Get("position"), 10, 64)
		if err != nil {
			return 0, errParameter("position")
		}
		return s.t.IndexOf(ctx, events.Position(pos))
	case q.Has("stream"):
		rev, err := strconv.ParseUint(q.Get("revision"), 10, 64)
		if err != nil {
			return 0, errParameter("revision")
		}
		r, err := s.find(ctx, q.Get("stream"), rev)
		if err != nil {
			return 0, err
		}
		return s.t.IndexOf(ctx, r.Pos)
	}
	return 0, errParameter("position")
}

// find is like Tree.find, but does not find a record that is hidden.
func (s *server) find(ctx context.Context, stream string, rev uint64) (events.Record, error) {
	if s.hide == nil || events.CheckStream(stream) != nil {
		return s.t.find(ctx, stream, rev)
	}
	hidden, err := s.hide(ctx, stream, rev)
	if err != nil {
		return events.Record{}, s.t.explainMissing(ctx, err)
	}
	if hidden {
		return events.Record{}, errNoRecord(stream, rev)
	}
	return s.t.find(ctx, stream, rev)
}

// consistencyResponse is the JSON form of a consistency proof.
type consistencyResponse struct {
	From   int64       `json:"from"`
	To     int64       `json:"to"`
	Hashes []tlog.Hash `json:"hashes"`
}

func (s *server) consistency(r *http.Request) (response, error) {
	q := r.URL.Query()
	from, err := parameter(q, "from")
	if err != nil {
		return response{}, err
	}
	to, err := parameter(q, "to")
	if err != nil {
		return response{}, err
	}
	p, err := s.t.Consistency(r.Context(), from, to)
	if err != nil {
		return response{}, err
	}
	return jsonResponse(cacheForever, consistencyResponse{
		From:   p.From,
		To:     p.To,
		Hashes: append([]tlog.Hash{}, p.Hashes...),
	})
}

// errParameter is the name of a query parameter that is missing or malformed.
type errParameter string

func (e errParameter) Error() string { return "parameter " + string(e) + " is missing or malformed" }

func parameter(q url.Values, key string) (int64, error) {
	n, err := checkpoint.ParseNumber(q.Get(key))
	if err != nil {
		return 0, errParameter(key)
	}
	return n, nil
}

func jsonResponse(cache string, v any) (response, error) {
	b, err := json.Marshal(v)
	return response{contentType: "application/json", cacheControl: cache, body: append(b, '\n')}, err
}

// writeError sends an error response. It is the only function that maps errors to HTTP statuses.
func (s *server) writeError(w http.ResponseWriter, err error) {
	status := http.StatusInternalServerError
	var bad errParameter
	switch {
	case errors.As(err, &bad), errors.Is(err, events.ErrInvalid):
		status = http.StatusBadRequest
	case errors.Is(err, ErrGone):
		status = http.StatusGone
	case errors.Is(err, errPath), errors.Is(err, ErrBeyond), errors.Is(err, ErrNotLeaf), errors.Is(err, ErrNone),
		errors.Is(err, events.ErrNotFound), errors.Is(err, events.ErrDeleted):
		status = http.StatusNotFound
	case errors.Is(err, events.ErrUnavailable), errors.Is(err, events.ErrClosed):
		status = http.StatusServiceUnavailable
	}
	text := err.Error()
	if status == http.StatusInternalServerError {
		s.t.opts.Logger.Error("transparency request failed", "error", err)
		text = "the tree or the log is damaged"
	}
	w.Header().Set("Cache-Control", "no-store")
	http.Error(w, text, status)
}
