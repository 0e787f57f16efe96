//go:build s3

package blobs

import (
	"crypto/md5"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs/s3test"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// A dialect is an S3 server that refuses the SDK's optional checksums, and has its own rule for If-Match. All its
// objects are an hour old. It discards the parts of multipart uploads, and its listings lag for ever.
type dialect struct {
	matches func(header, etag string) bool
	mu      sync.Mutex
	objects map[string][]byte
}

func (d *dialect) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // The store notices incomplete content.
	d.mu.Lock()
	defer d.mu.Unlock()
	refuse := func(status int, code string) {
		http.Error(w, "<Error><Code>"+code+"</Code></Error>", status)
	}
	data, exists := d.objects[r.URL.Path]
	etag := fmt.Sprintf("%x", md5.Sum(data))
	w.Header().Set("ETag", `"`+etag+`"`)
	switch condition := r.Header.Get("If-Match"); {
	case r.Header.Get("X-Amz-Trailer") != "" || r.Header.Get("X-Amz-Checksum-Algorithm") != "":
		refuse(http.StatusBadRequest, "XAmzContentSHA256Mismatch")
	case condition != "" && !d.matches(condition, etag):
		refuse(http.StatusPreconditionFailed, "PreconditionFailed")
	case r.Method == http.MethodPost:
		d.objects[r.URL.Path] = nil
		fmt.Fprint(w, "<Result><UploadId>1</UploadId></Result>")
	case r.URL.Query().Has("partNumber"):
	case r.Method == http.MethodPut:
		d.objects[r.URL.Path] = body
	case r.Method == http.MethodDelete:
		delete(d.objects, r.URL.Path)
	case r.URL.Query().Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult></ListBucketResult>")
	case !exists:
		refuse(http.StatusNotFound, "NoSuchKey")
	default:
		http.ServeContent(w, r, "", time.Now().Add(-time.Hour), strings.NewReader(string(data)))
	}
}

// openDialect returns a store that reaches a dialect over HTTPS, and a pack with the given blobs.
func openDialect(t *testing.T, matches func(header, etag string) bool, all []events.Blob) (*Store, packID) {
	must(t, s3test.IsolateSDK())
	server := httptest.NewTLSServer(&dialect{matches: matches, objects: map[string][]byte{}})
	t.Cleanup(server.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	t.Setenv("AWS_CA_BUNDLE", ca)
	at := "s3://bucket/?region=us-east-1&use_path_style=true&endpoint=" + server.URL
	s := openPacking(t, at, Options{Log: plainLog{memlog.New()}})
	must(t, s.PutAll(t.Context(), all))
	id, _ := s.packs.inPacks.Get(all[0].Sum())
	return s, id
}

func matchesBare(header, etag string) bool { return header == etag }

func dropFirst(f packFile) ([]packedBlob, bool) { return f.blobs[1:], true }

func TestS3DialectsOfIfMatch(t *testing.T) {
	for name, c := range map[string]struct {
		matches     func(header, etag string) bool
		check, edit error
	}{
		"quoted":  {matches: func(header, etag string) bool { return header == `"`+etag+`"` }},
		"bare":    {matches: matchesBare},
		"ignored": {matches: func(_, _ string) bool { return true }, check: ErrConfig},
		"refused": {matches: func(_, _ string) bool { return false }, check: errIfMatchRefused, edit: errIfMatchRefused},
	} {
		t.Run(name, func(t *testing.T) {
			s, id := openDialect(t, c.matches, numbered(0, 2, 64))
			if _, err := s.packs.editPack(t.Context(), id, dropFirst); !errors.Is(err, c.edit) {
				t.Errorf("editPack: got %v, want %v", err, c.edit)
			}
			if err := s.CheckPacks(t.Context()); !errors.Is(err, c.check) || s.Packs() != (c.check == nil) {
				t.Errorf("CheckPacks: got %v, want %v; Packs = %t", err, c.check, s.Packs())
			}
		})
	}
}

func TestS3MultipartUploadHasNoTrailer(t *testing.T) {
	s, _ := openDialect(t, matchesBare, numbered(0, 2, 64))
	_, err := s.Put(t.Context(), make([]byte, 20<<20))
	must(t, err)
}

func TestS3RenewalIsNotLostToASweep(t *testing.T) {
	for _, size := range []int{1, 2} {
		ctx, all := t.Context(), numbered(0, size+1, 64)
		s, id := openDialect(t, matchesBare, all)
		_, err := s.packs.editPack(ctx, id, dropFirst)
		must(t, err)
		swept, err := s.packs.readPack(ctx, id, nil)
		must(t, err)
		_, err = s.Renew(ctx, all[1].Sum())
		must(t, err)
		renewed, err := s.packs.readPack(ctx, id, nil)
		must(t, err)
		if size > 1 && renewed.version == swept.version {
			t.Error("the renewal has kept the pack's ETag")
		}
		if own, err := s.backend.bucket.Exists(ctx, Key(all[1].Sum())); size == 1 && !own {
			t.Errorf("the only blob of a pack was not stored again: %v", err)
		}
	}
}
