package readmodel

import (
	"context"
	"fmt"
)

// An upgrade converts a database from an older schema to the current one by running script. It
// keeps all rows.
type upgrade struct{ from, script string }

// schemaShelfIDs is the table in which version 4 indexed the IDs of the jobs in packed rows.
const schemaShelfIDs = `CREATE TABLE shelf_ids (id TEXT PRIMARY KEY, seq INTEGER NOT NULL) WITHOUT ROWID;`

// upgrades maps an old version to its upgrade.
var upgrades = map[int64]upgrade{
	3: {schemaRows, schemaShelf + schemaReuse + schemaSample + schemaSegments},
	4: {schemaRows + schemaShelf + schemaShelfIDs, fmt.Sprintf(`
		INSERT OR IGNORE INTO shelf_marks (list, value, first)
			SELECT %d, substr(CAST(id AS BLOB), 1, %d), (SELECT max(first) FROM shelf WHERE first <= seq) FROM shelf_ids;
		DROP TABLE shelf_ids;`, markIDPrefix, idPrefixLen) + schemaReuse + schemaSample + schemaSegments},
	5: {schemaRows + schemaShelf, schemaReuse + schemaSample + schemaSegments},
	6: {schemaRows + schemaShelf + schemaReuse, schemaSample + schemaSegments},
	7: {schemaRows + schemaShelf + schemaReuse + schemaSample, schemaSegments},
}

// upgrade applies u and returns the resulting schema text. The argument found is the database's
// current schema text. If that does not match u.from, upgrade leaves the database unchanged.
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
