package gateway

import (
	"crypto/hmac"
	"encoding/binary"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const ticketDay = 24 * time.Hour

// A ticketKind says at which path a ticket is valid.
type ticketKind string

const (
	blobTicket   ticketKind = "blob"
	mirrorTicket ticketKind = "mirror"
)

func today() int64 { return time.Now().Unix() / int64(ticketDay.Seconds()) }

// ticketIssuer issues and checks the tickets with which workers download content. It is immutable.
type ticketIssuer struct {
	key               []byte
	mirrors           []string
	requireInvitation func() bool // may be nil
}

// moduleTicket returns the ticket for a job's module if the worker is a member of a pool. Other
// workers receive only jobs whose modules are public.
func (i *ticketIssuer) moduleTicket(spec *eventv1.JobSpec, workerPool string) string {
	if workerPool == "" {
		return ""
	}
	return i.ticket(blobTicket, spec.GetModule(), today())
}

// sharedData lists a job's shared data, with the tickets that authorise the worker to fetch it.
func (i *ticketIssuer) sharedData(spec *eventv1.JobSpec) []*workerv1.SharedData {
	var list []*workerv1.SharedData
	day := today()
	for _, b := range spec.GetShared() {
		list = append(list, &workerv1.SharedData{
			Sha256: b.GetSha256(),
			Size:   b.GetSize(),
			Ticket: i.ticket(blobTicket, b.GetSha256(), day),
		})
	}
	return list
}

// offerMirrors adds the mirrors to a task, unless its job or its worker belongs to a pool. No other
// function issues mirror tickets, so a mirror can get no other content.
func (i *ticketIssuer) offerMirrors(m *workerv1.TaskAssign, spec *eventv1.JobSpec, workerPool string) {
	if !i.usesMirrors() || spec.GetPool() != "" || workerPool != "" {
		return
	}
	day := today()
	m.Mirrors = i.mirrors
	m.ModuleMirrorTicket = i.ticket(mirrorTicket, m.Module, day)
	for _, part := range m.Shared {
		part.MirrorTicket = i.ticket(mirrorTicket, part.Sha256, day)
	}
}

// usesMirrors reports whether there are mirrors and the deployment is open to anonymous workers.
func (i *ticketIssuer) usesMirrors() bool {
	return len(i.mirrors) > 0 && (i.requireInvitation == nil || !i.requireInvitation())
}

// ticket returns a token that authorises fetching one blob. All members of a cluster issue and
// accept the same tickets.
func (i *ticketIssuer) ticket(kind ticketKind, sum []byte, day int64) string {
	return groupHash(i.key, string(kind), binary.BigEndian.AppendUint64(sum[:len(sum):len(sum)], uint64(day)))
}

// Honours reports whether ticket is valid for the blob with the given hash. A ticket is valid on
// the day it was issued (UTC) and the following day.
func (g *Gateway) Honours(sum [32]byte, ticket string) bool {
	return g.tickets.honours(blobTicket, sum, ticket)
}

// HonoursMirror is like Honours, for the tickets that workers send to mirrors.
func (g *Gateway) HonoursMirror(sum [32]byte, ticket string) bool {
	return g.tickets.usesMirrors() && g.tickets.honours(mirrorTicket, sum, ticket)
}

func (i *ticketIssuer) honours(kind ticketKind, sum [32]byte, ticket string) bool {
	issuedOn := func(day int64) bool { return hmac.Equal([]byte(ticket), []byte(i.ticket(kind, sum[:], day))) }
	day := today()
	return issuedOn(day) || issuedOn(day-1)
}
