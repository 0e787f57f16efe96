package tenants

// reservations holds the amounts, of one quota of one tenant, that this process has admitted but that the measured use
// may not include yet. They keep concurrent requests from all passing on the same measurement.
//
// A reservation lasts until its request has been answered and a measurement that began after that has ended. The
// caller provides the lock.
type reservations struct {
	byKey    map[string]*reservation
	total    uint64
	answers  uint64   // the number of times that a reservation has lost its last request
	answered []answer // in the order of these times
}

type reservation struct {
	key      string
	amount   uint64
	requests int    // those that have not been answered
	answer   uint64 // the value of reservations.answers when it last had none
}

type answer struct {
	reservation *reservation
	number      uint64
}

func newReservations() *reservations { return &reservations{byKey: map[string]*reservation{}} }

func (rs *reservations) has(key string) bool { return rs.byKey[key] != nil }

// add reserves an amount, unless the key has a reservation already. The caller must call release with the result.
func (rs *reservations) add(key string, amount uint64) *reservation {
	r := rs.byKey[key]
	if r == nil {
		r = &reservation{key: key, amount: amount}
		rs.byKey[key], rs.total = r, rs.total+amount
	}
	r.requests++
	return r
}

// release records that the requests have been answered, so that whatever they have written is in the log.
func (rs *reservations) release(all ...*reservation) {
	for _, r := range all {
		if r.requests--; r.requests == 0 {
			rs.answers++
			r.answer, rs.answered = rs.answers, append(rs.answered, answer{r, rs.answers})
		}
	}
}

// measured removes the reservations that a measurement covers. answers is the value of that field when it began.
func (rs *reservations) measured(answers uint64) {
	for len(rs.answered) > 0 && rs.answered[0].number <= answers {
		a := rs.answered[0]
		rs.answered[0], rs.answered = answer{}, rs.answered[1:]
		if r := a.reservation; r.requests == 0 && r.answer == a.number && rs.byKey[r.key] == r {
			rs.remove(r.key)
		}
	}
}

// remove removes the reservation for a key, if there is one. rs may be nil.
func (rs *reservations) remove(key string) {
	if rs != nil && rs.has(key) {
		rs.total -= rs.byKey[key].amount
		delete(rs.byKey, key)
	}
}
