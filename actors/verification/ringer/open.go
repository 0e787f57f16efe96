package ringer

import (
	"slices"
	"time"
)

const (
	// MaxOpen is the maximum number of ringers that are open at once.
	MaxOpen = 1024
	// Life is the age after which an open ringer may be cancelled in favour of a new one.
	Life = time.Hour
)

// Open lists the ringers that are submitted but not decided, oldest first.
type Open []openRinger

type openRinger struct {
	id string
	at time.Time
}

// Admit adds a ringer and reports whether there was capacity for it. If the list is full and its
// oldest ringer has reached the age [Life], Admit removes that ringer and returns its ID for the
// caller to cancel. The workers that it could have tested are presumably gone.
func (o *Open) Admit(id string, now time.Time) (cancel string, ok bool) {
	if len(*o) >= MaxOpen {
		oldest := (*o)[0]
		if now.Sub(oldest.at) < Life {
			return "", false
		}
		cancel = oldest.id
		*o = slices.Delete(*o, 0, 1)
	}
	*o = append(*o, openRinger{id, now})
	return cancel, true
}

// Close removes a ringer that is decided. It does nothing if id is not an open ringer.
func (o *Open) Close(id string) {
	if i := slices.IndexFunc(*o, func(x openRinger) bool { return x.id == id }); i >= 0 {
		*o = slices.Delete(*o, i, i+1)
	}
}
