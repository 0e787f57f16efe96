package ringer

import (
	"slices"
	"time"
)

const (
	// MaxOpen bounds the ringers that are open at once.
	MaxOpen = 1024
	// Life is how long a ringer is open before it makes room for others.
	Life = time.Hour
)

// Open are the ringers that were submitted and are not decided, the oldest first.
type Open []openRinger

type openRinger struct {
	id string
	at time.Time
}

// Admit takes in a ringer. When they are too many, one that has been open for long is to be cancelled: those whom it
// could have tested are gone.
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

// Close forgets a ringer that is decided; jobs that are none are not among them.
func (o *Open) Close(id string) {
	if i := slices.IndexFunc(*o, func(x openRinger) bool { return x.id == id }); i >= 0 {
		*o = slices.Delete(*o, i, i+1)
	}
}
