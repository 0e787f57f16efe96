package core

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
)

// Paging holds the pagination flags that all list commands have.
type Paging struct {
	limit uint32
	token string
}

// AddFlags adds --limit and --page-token to c.
func (p *Paging) AddFlags(c *cobra.Command) {
	c.Flags().Uint32Var(&p.limit, "limit", 100, "maximum number of rows to show (0 for all)")
	c.Flags().StringVar(&p.token, "page-token", "", "continue an earlier listing from the token that it printed")
}

// FetchPages fetches pages until it has --limit rows or the list ends. It returns the rows and the
// token of the next page, which is empty at the end of the list.
func FetchPages[T any](ctx context.Context, p Paging, fetch func(ctx context.Context, size uint32, token string) ([]T, string, error)) ([]T, string, error) {
	var rows []T
	token := p.token
	for {
		size := uint32(500)
		if p.limit > 0 {
			size = min(size, p.limit-uint32(len(rows)))
		}
		more, next, err := fetch(ctx, size, token)
		if err != nil {
			return nil, "", err
		}
		rows = append(rows, more...)
		if token = next; token == "" || p.limit > 0 && uint32(len(rows)) >= p.limit {
			return rows, token, nil
		}
	}
}

// PrintList prints rows as a table, followed by a hint if next, the token of the next page, is not
// empty. With --json it prints one JSON object instead, in which name is the key of the rows.
func PrintList[T proto.Message](a *App, name string, rows []T, next, heading string, cells func(T) []any) error {
	if a.JSON {
		items := make([]any, len(rows))
		for i, r := range rows {
			items[i] = MessageToMap(r.ProtoReflect())
		}
		return a.PrintJSON(map[string]any{name: items, "next_page_token": next})
	}
	err := a.PrintTable(heading, func(row func(...any)) {
		for _, r := range rows {
			row(cells(r)...)
		}
	})
	if next != "" {
		a.Logf("more rows are available: use --page-token %s", next)
	}
	return err
}
