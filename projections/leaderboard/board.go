package leaderboard

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events/safetext"
)

// MaxLeaders is the length of the leaderboard.
const MaxLeaders = 100

// A Row is the verified work of one worker.
type Row struct {
	Rank    int     `json:"rank"` // among the workers with a name, from 1; 0 without a name
	Name    string  `json:"name"`
	Tag     string  `json:"tag"`
	Results uint64  `json:"verified_results"`
	Fuel    float64 `json:"verified_fuel"`
}

// A Board holds the counts at one position of the log. Its exported fields may be shown to anyone.
type Board struct {
	Contributors int     `json:"contributors"` // the workers with a verified result, with or without a name
	Results      uint64  `json:"verified_results"`
	Fuel         float64 `json:"verified_fuel"`
	Leaders      []Row   `json:"leaderboard"` // by descending fuel

	rows map[string]*Row // by key
}

// TagLength is the number of hexadecimal digits in a tag.
const TagLength = 20

// Tag returns the text that tells workers with the same name apart. Copying it takes about 2^80 keys. It is a hash
// because the key itself also names the worker's account.
func Tag(key []byte) string {
	sum := sha256.Sum256([]byte("shardy/tag/v1\x00" + string(key)))
	return hex.EncodeToString(sum[:TagLength/2])
}

// DescribeName returns a display name for the operator. It is quoted, so that it cannot imitate a hidden one.
func DescribeName(name string, hidden bool) string {
	quoted := strconv.Quote(name)
	if safetext.DisplayName.Check(name) == nil && !strings.ContainsAny(name, `"\`) {
		// Quote escapes the joiners and the ideographic space, but the operator must see what the public sees.
		quoted = `"` + name + `"`
	}
	switch {
	case hidden:
		return quoted + " (hidden)"
	case name == "":
		return ""
	}
	return quoted
}

// Row returns the row of any worker, also of one that is not on the leaderboard.
func (b *Board) Row(key []byte) Row {
	var row Row
	if found := b.rows[string(key)]; found != nil {
		row = *found
	}
	row.Tag = Tag(key)
	return row
}

// Board returns the current counts. It sorts all contributors, so callers should share its result.
func (x *Index) Board() *Board {
	b := &Board{Leaders: []Row{}, rows: x.rows()}
	b.Contributors = len(b.rows)
	keys := slices.SortedFunc(maps.Keys(b.rows), func(p, q string) int {
		return cmp.Or(cmp.Compare(b.rows[q].Fuel, b.rows[p].Fuel), cmp.Compare(p, q))
	})
	named := 0
	for _, key := range keys {
		row := b.rows[key]
		b.Results += row.Results
		b.Fuel += row.Fuel
		row.Name = safetext.DisplayName.OrEmpty(row.Name)
		if row.Name == "" {
			continue
		}
		named++
		row.Rank = named
		if named <= MaxLeaders {
			b.Leaders = append(b.Leaders, b.Row([]byte(key)))
		}
	}
	return b
}

func (x *Index) rows() map[string]*Row {
	x.mu.Lock()
	defer x.mu.Unlock()
	rows := make(map[string]*Row, len(x.state.Workers))
	for key, w := range x.state.Workers {
		if w.Banned || w.Results == 0 {
			continue
		}
		row := &Row{Results: w.Results, Fuel: w.fuel()}
		if !w.NameHidden {
			row.Name = w.Name
		}
		rows[key] = row
	}
	return rows
}
