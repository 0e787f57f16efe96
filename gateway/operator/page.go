package operator

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"

	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// Limits of paged lists.
const (
	defaultPage = 50
	maxPage     = 500
	maxToken    = 512 // length of a page token, in characters
)

// cursor creates page tokens. A token is a hash of the list's name and filters followed by the
// position in the list, so it is valid only for the same query.
type cursor struct{ listHash [8]byte }

// openPage parses a page size and token. filters must include the list's name and every value that
// selects its rows.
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

// tenantFilter returns the tenants whose rows a list shows: the requested tenant, or all that the
// caller may access.
func (c *caller) tenantFilter(asked string) ([]string, error) {
	if asked == "" {
		return c.Tenants, nil // nil, meaning all tenants, unless the caller is a client
	}
	if err := checkTenant(asked); err != nil {
		return nil, err
	}
	if !c.SeesTenant(asked) {
		return nil, errTenant
	}
	return []string{asked}, nil
}
