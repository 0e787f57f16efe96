package saved

import (
	"context"
	"crypto/sha256"
	"slices"
)

// Export returns the owner's present state in the form of the file, for [Snapshot.Import] in another process. It
// returns nil if the state has no anchor yet. The caller must not hold the owner's lock.
func (s *Snapshot) Export() ([]byte, error) {
	anchor, body, err := s.encode()
	if err != nil || anchor.Stream == "" {
		return nil, err
	}
	data := slices.Concat(header{Format: s.cfg.Format, Anchor: anchor}.encode(), body)
	sum := sha256.Sum256(data)
	return append(data, sum[:]...), nil
}

// Import checks the result of Export as Load checks a file, and returns the anchor and the owner's bytes in it.
func (s *Snapshot) Import(ctx context.Context, exported []byte) (Anchor, []byte, error) {
	h, body, err := parseSnapshot(exported)
	if err == nil {
		err = h.checkFormat(s.cfg.Format)
	}
	if err == nil {
		err = h.Anchor.check(ctx, s.cfg.Log)
	}
	return h.Anchor, body, err
}
