package gateway

import (
	"crypto/hmac"
	"encoding/binary"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const ticketDay = 24 * time.Hour

func today() int64 { return time.Now().Unix() / int64(ticketDay.Seconds()) }

// moduleTicket returns the ticket for a job's module if the worker is a member of a pool. Other
// workers receive only jobs whose modules are public.
func (s *session) moduleTicket(spec *eventv1.JobSpec) string {
	if s.membership.Pool == "" {
		return ""
	}
	return s.gw.ticket(spec.GetModule(), today())
}

// sharedData lists a job's shared data, with the tickets that authorise the worker to fetch it.
func (g *Gateway) sharedData(spec *eventv1.JobSpec) []*workerv1.SharedData {
	var list []*workerv1.SharedData
	day := today()
	for _, b := range spec.GetShared() {
		list = append(list, &workerv1.SharedData{Sha256: b.GetSha256(), Size: b.GetSize(), Ticket: g.ticket(b.GetSha256(), day)})
	}
	return list
}

// ticket returns a token that authorises fetching one blob. All members of a cluster issue and
// accept the same tickets.
func (g *Gateway) ticket(sum []byte, day int64) string {
	return groupHash(g.cfg.GroupKey, "blob", binary.BigEndian.AppendUint64(sum[:len(sum):len(sum)], uint64(day)))
}

// Honours reports whether ticket is valid for the blob with the given hash. A ticket is valid on
// the day it was issued (UTC) and the following day.
func (g *Gateway) Honours(sum [32]byte, ticket string) bool {
	day := today()
	return hmac.Equal([]byte(ticket), []byte(g.ticket(sum[:], day))) || hmac.Equal([]byte(ticket), []byte(g.ticket(sum[:], day-1)))
}
