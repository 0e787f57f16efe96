package browser

import (
	"context"

	"github.com/shardy-network/orchestrator/gateway/ownrecord"
)

// RecordText returns the bytes that a worker signs to request its record: a tag, followed by the
// Unix time in seconds as 8 big-endian bytes.
func RecordText(at int64) []byte { return ownrecord.SignedText(at) }

func (p *Page) findRecord(ctx context.Context, key []byte) (ownrecord.Record, error) {
	r, err := p.cfg.Record(ctx, key)
	return ownrecord.Record{Agreed: r.Agreed, Contradicted: r.Contradicted, Refused: r.Refused, Lost: r.Lost}, err
}
