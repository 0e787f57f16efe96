package holdings

import (
	"context"
	"crypto/sha256"
	"maps"
	"strings"
)

// Postponed returns the streams of the deletions that were incomplete and have not been retried with success. Each
// value is the stream of the latest attempt that has ended.
func (x *Index) Postponed(ctx context.Context) (attempts map[string]string, err error) {
	err = x.read(ctx, func(s state) { attempts = maps.Collect(s.Scan(postponedRows)) })
	return attempts, err
}

// endAttempt records whether the deletion of a stream, or the one that it retries, is postponed.
func (s state) endAttempt(stream string, incomplete bool) {
	original := stream
	if retried, ok := s.Get(retryRows + stream); ok {
		original = retried
		s.Delete(retryRows + stream)
		s.Delete(postponedRows + original)
	}
	if !incomplete {
		return
	}
	s.Set(postponedRows+original, stream)
	s.parkAll(parkedRows+original, obsoleteRows)
	if !s.has(cleanupRows + stream) {
		s.park(parkedRows + original)
	}
}

// park sets the rows aside from which the running deletion derives its remaining work. Later deletions would otherwise
// inherit its jobs, and forget its claims.
func (s state) park(prefix string) {
	s.parkAll(prefix, leftoverRows)
	for key := range s.keys(releasedRows) {
		released, tenant := s.cut(key, sha256.Size)
		for _, sum := range append(s.blob(released).sources, released) {
			if b := s.blob(sum); b.refs > 0 {
				s.store(prefix+releasedRows+sum+tenant, &amount{bytes: b.size})
				s.mark(prefix+b.lingeringKey(tenant, sum), true)
			}
		}
	}
}

// parkAll moves rows without values under a prefix.
func (s state) parkAll(prefix, rows string) {
	for id := range s.keys(rows) {
		s.Delete(rows + id)
		s.mark(prefix+rows+id, true)
	}
}

// unpark undoes park if the deletion of the stream is a retry.
func (s state) unpark(stream string) {
	original, ok := s.Get(retryRows + stream)
	if !ok {
		return
	}
	for key := range s.keys(parkedRows + original) {
		// A part may have been deleted with its owner meanwhile.
		if id, isPart := strings.CutPrefix(key, obsoleteRows); !isPart || s.has(jobRows+id) {
			value, _ := s.Get(parkedRows + original + key)
			s.Set(key, value)
		}
		s.Delete(parkedRows + original + key)
	}
}
