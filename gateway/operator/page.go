package operator

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"

	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// Sizes of a page.
const (
	defaultPage = 50
	maxPage     = 500
	maxToken    = 512 // characters of a page token
)

// cursor makes page tokens: the place in the list behind a mark of the list and its filters, so that a token goes on
// with its own list alone.
type cursor struct{ listHash [8]byte }

// openPage reads a page token. The filters are everything that narrows the list.
func openPage(size uint32, token string, filters ...any) (cursor, readmodel.Page, error) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", filters))
	c := cursor{listHash: [8]byte(sum[:8])}
	page := readmodel.Page{Limit: int(min(size, maxPage))}
	if size == 0 {
		page.Limit = defaultPage
	}
	if token == "" {
		return c, page, nil
	}
	if len(token) > maxToken {
		return c, page, readmodel.ErrPage
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil || len(raw) <= len(c.listHash) || [8]byte(raw[:8]) != c.listHash {
		return c, page, readmodel.ErrPage
	}
	page.After = string(raw[len(c.listHash):])
	return c, page, nil
}

func (c cursor) token(next string) string {
	if next == "" {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(append(c.listHash[:], next...))
}

// tenantsOf is whose things a list shows: what was asked for, within what the caller sees.
func (c *caller) tenantFilter(asked string) ([]string, error) {
	if asked == "" {
		return c.tenants, nil // nil for all but clients: everybody's
	}
	if err := checkTenant(asked); err != nil {
		return nil, err
	}
	if !c.canAccess(asked) {
		return nil, errTenant
	}
	return []string{asked}, nil
}
