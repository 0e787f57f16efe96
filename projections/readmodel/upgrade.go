package readmodel

import (
	"context"
	"fmt"
)

// upgrade leads from the schema of an older version to today's, and keeps all rows.
type upgrade struct{ from, script string }

// schemaShelfIDs is where version 4 had the ids of the jobs on the shelf.
const schemaShelfIDs = `CREATE TABLE shelf_ids (id TEXT PRIMARY KEY, seq INTEGER NOT NULL) WITHOUT ROWID;`

// upgrades by the version that they begin with.
var upgrades = map[int64]upgrade{
	3: {schemaRows, schemaShelf},
	4: {schema + schemaShelfIDs, fmt.Sprintf(`
		INSERT OR IGNORE INTO shelf_marks (list, value, first)
			SELECT %d, substr(CAST(id AS BLOB), 1, %d), (SELECT max(first) FROM shelf WHERE first <= seq) FROM shelf_ids;
		DROP TABLE shelf_ids;`, markIDPrefix, idPrefixLen)},
}

// upgrade returns the shape that the database has afterwards. One of another shape than its version says is left alone.
func (s *store) upgrade(ctx context.Context, u upgrade, found string) (shape string, err error) {
	want, err := schemaTextOf(u.from)
	if err != nil || found != want {
		return found, err
	}
	if err := s.script(ctx, fmt.Sprintf("BEGIN; %s PRAGMA user_version = %d; COMMIT", u.script, version)); err != nil {
		return found, err
	}
	return s.w.schemaText(ctx)
}
