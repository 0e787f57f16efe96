package backup

import (
	"errors"

	"github.com/shardy-network/orchestrator/projections"
)

// A change is the first byte of an item in a journal. A hash follows it.
type change byte

const (
	blobMissing     change = 'm'
	manifestMissing change = 'M'
	blobErased      change = 'e'
	blobFound       change = 'f'
)

// absences is the content that the orchestrator no longer has.
type absences struct {
	missing map[[32]byte]projections.ContentKind
	// erased has the content that was deleted since the previous backup and has not returned, with the index of
	// the leaf from which that is known. Only a later use can show that it has returned.
	erased map[[32]byte]int64
	// changes is the journal of the page of records that is being copied. It is committed with those records,
	// because a run that continues before them would make the changes again.
	changes []byte
}

func newAbsences() absences {
	return absences{missing: map[[32]byte]projections.ContentKind{}, erased: map[[32]byte]int64{}}
}

// note applies and journals a change that follows from the given leaf.
func (a *absences) note(c change, sum [32]byte, leaf int64) {
	a.apply(c, sum, leaf)
	a.changes = appendChange(a.changes, c, sum)
}

func appendChange(journal []byte, c change, sum [32]byte) []byte {
	return appendItem(journal, append([]byte{byte(c)}, sum[:]...))
}

func missingChange(kind projections.ContentKind) change {
	if kind == projections.ManifestContent {
		return manifestMissing
	}
	return blobMissing
}

func (a *absences) apply(c change, sum [32]byte, leaf int64) (known bool) {
	switch c {
	case blobMissing:
		a.missing[sum] = max(a.missing[sum], projections.RequiredContent)
	case manifestMissing:
		a.missing[sum] = projections.ManifestContent
	case blobErased:
		delete(a.missing, sum)
		a.erased[sum] = leaf
	case blobFound:
		delete(a.missing, sum)
		delete(a.erased, sum)
	default:
		return false
	}
	return true
}

// replay applies the items of a committed journal.
func (a *absences) replay(items [][]byte) error {
	for _, item := range items {
		if len(item) != 33 || !a.apply(change(item[0]), [32]byte(item[1:]), -1) {
			return errors.New("it has an invalid entry")
		}
	}
	return nil
}
