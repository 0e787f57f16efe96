package holdings

import (
	"context"
	"crypto/sha256"
	"maps"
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
	if !s.has(cleanupRows + stream) {
		s.park(parkedRows + original)
	}
}

// park sets the rows aside from which the running deletion derives its remaining work. Later deletions would otherwise
// inherit its jobs, and forget its claims.
func (s state) park(prefix string) {
	for _, id := range s.keys(leftoverRows) {
		s.Delete(leftoverRows + id)
		s.mark(prefix+leftoverRows+id, true)
	}
	for _, key := range s.keys(releasedRows) {
		released, tenant := s.cut(key, sha256.Size)
		for _, sum := range append(s.blob(released).sources, released) {
			if b := s.blob(sum); b.refs > 0 {
				s.store(prefix+releasedRows+sum+tenant, &amount{bytes: b.size})
			}
		}
	}
}

// unpark undoes park if the deletion of the stream is a retry.
func (s state) unpark(stream string) {
	original, ok := s.Get(retryRows + stream)
	if !ok {
		return
	}
	for key, value := range maps.Collect(s.Scan(parkedRows + original)) {
		s.Set(key, value)
		s.Delete(parkedRows + original + key)
	}
}
