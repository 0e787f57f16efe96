package gateway_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/projections/pools"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const invitationCode = workerv1.ErrorCode_ERROR_CODE_INVITATION

// poolRig is a rig with the pool "office". Its workers connect from one public address.
type poolRig struct {
	*rig
	gateway.Orchestrator
	t         *testing.T
	log       *memlog.Log
	directory *pools.Directory
	required  atomic.Bool

	mu       sync.Mutex
	office   actors.Entity
	commands int
	outage   error // fails the commands of the pool
	logged   strings.Builder
}

func newPoolRig(t *testing.T, perAddress int) *poolRig {
	r := &poolRig{t: t, log: memlog.New(), office: pool.EntityType.Open(pool.ID("office"))}
	r.directory = pools.New(r.log)
	r.rig = newRig(t, func(cfg *gateway.Config, deps *gateway.Deps) {
		cfg.TrustedProxies, cfg.MaxConnectionsPerIP = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}, perAddress
		r.Orchestrator = deps.Orchestrator
		deps.Orchestrator, deps.Pools, deps.RequireInvitation = r, r.directory, r.required.Load
		deps.Log = slog.New(slog.NewTextHandler(r, nil))
	})
	r.mux.HandleFunc("/office/ws/worker", func(w http.ResponseWriter, req *http.Request) {
		req.Header.Set("X-Forwarded-For", "203.0.113.1")
		r.gw.ServeHTTP(w, req)
	})
	r.url += "/office"
	r.command(&eventv1.CreatePool{Name: "office"})
	return r
}

// Do runs the commands of the pool, and passes all others on.
func (r *poolRig) Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	if to.Room != actors.PoolType {
		return r.Orchestrator.Do(ctx, to, cmd)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.commands++
	if r.outage != nil {
		return nil, r.outage
	}
	d, err := r.office.Decide(actors.Rules, cmd)
	if len(d.Facts) == 0 {
		return nil, err
	}
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte(rand.Text())), Command: cmd, Node: "test", Rules: actors.Rules}, d.Facts)
	if err == nil {
		_, err = r.log.Append(ctx, to.Stream(), events.Any, drafts...)
	}
	if err != nil {
		return nil, err
	}
	return nil, r.office.Evolve(d.Facts[0])
}

// Write receives the gateway's log.
func (r *poolRig) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.logged.Write(p)
}

func (r *poolRig) command(cmd proto.Message) {
	r.t.Helper()
	if _, err := r.Do(r.t.Context(), pool.Address("office"), story.Command(time.Now().UnixMicro(), cmd)); err != nil {
		r.t.Fatal(err)
	}
	if err := r.directory.Load(r.t.Context(), "office"); err != nil {
		r.t.Fatal(err)
	}
}

func (r *poolRig) invite(uses uint32) (text, id string) {
	text = pool.FormatInvitation("office", [pool.SecretSize]byte([]byte(rand.Text())))
	_, sum, _ := pool.ParseInvitation(text)
	r.command(&eventv1.IssueInvitation{Sha256: sum[:], ValidS: 3600, MaxUses: uses})
	return text, pool.InvitationID(sum)
}

// present connects a worker that supports pools, and sends its proof.
func (r *poolRig) present(key ed25519.PrivateKey, invitation string, held ...uint64) *scriptedWorker {
	r.t.Helper()
	w := r.dial(r.t, key)
	w.hello()
	p := w.proof(held...)
	p.Pools, p.Invitation = true, invitation
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Proof{Proof: p}})
	return w
}

// enter connects a member and gets it admitted.
func (r *poolRig) enter(key ed25519.PrivateKey, invitation string, held ...uint64) (*scriptedWorker, *workerv1.Welcome) {
	r.t.Helper()
	w := r.present(key, invitation, held...)
	m, _ := w.await("welcome", func(m *workerv1.FromOrchestrator) bool { return m.GetWelcome() != nil })
	w.profile(honestProfile())
	w.answerChallenges(rightAnswer)
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Credits{Credits: &workerv1.Credits{Credits: 8}}})
	if ready := r.host.waitReady(r.t, w.public()); ready.Pool != "office" || m.GetWelcome().Pool != "office" {
		r.t.Fatalf("the dispatcher has the worker in pool %q, and the welcome in pool %q", ready.Pool, m.GetWelcome().Pool)
	}
	return w, m.GetWelcome()
}

func (r *poolRig) restricted() *eventv1.JobSpec {
	spec := r.spec(r.t, []byte("confidential"))
	spec.Pool = "office"
	return spec
}

// expectRefusal checks that the next message is an error about invitations that contains the text.
func (w *scriptedWorker) expectRefusal(text string) {
	w.t.Helper()
	m, _, err := w.receive()
	if m.GetError().GetCode() != invitationCode || !strings.Contains(m.GetError().GetDetail(), text) {
		w.t.Fatalf("got %v and error %v, want a refusal with %q", m, err, text)
	}
	_ = w.conn.Close()
}

func TestMemberIsKnownByItsKey(t *testing.T) {
	t.Parallel()
	r := newPoolRig(t, 64)
	invitation, _ := r.invite(1)
	w, _ := r.enter(nil, invitation)
	for _, presented := range []string{invitation, ""} {
		w, _ = r.enter(w.key, presented)
	}
	r.present(nil, invitation).expectRefusal("limit of uses")
	if task, input := w.assign("job", r.restricted()); string(input) != "confidential" || !r.gw.Honours([32]byte(task.Module), task.ModuleTicket) {
		t.Errorf("the member got input %q and module ticket %q", input, task.ModuleTicket)
	}
}

func TestMemberRetriesAFailedChangeOfInvitation(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	r := newPoolRig(t, 64)
	old, oldID := r.invite(0)
	w, _ := r.enter(nil, old)
	replacement, _ := r.invite(0)
	for _, outage := range []error{errors.New("the log is unavailable"), context.Canceled, nil} {
		r.mu.Lock()
		r.outage = outage
		r.mu.Unlock()
		m, _, err := r.present(w.key, replacement).receive()
		if retry := m.GetError().GetCode() == workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE; err != nil || retry != (outage != nil) {
			t.Fatalf("with the failure %v, the member got %v and error %v", outage, m, err)
		}
	}
	if r.command(&eventv1.RevokeInvitation{Id: oldID}); !r.directory.Has("office", w.public()) {
		t.Error("the membership ended with the replaced invitation")
	}
}

func TestRefusedChangeOfInvitationIsLogged(t *testing.T) {
	t.Parallel()
	r := newPoolRig(t, 64)
	old, _ := r.invite(0)
	w, _ := r.enter(nil, old)
	usedUp, _ := r.invite(1)
	r.enter(nil, usedUp)
	r.enter(w.key, usedUp)
	r.mu.Lock()
	defer r.mu.Unlock()
	if text := r.logged.String(); strings.Count(text, "new invitation is refused") != 1 || !strings.Contains(text, "limit of uses") {
		t.Errorf("the log lacks one warning with the cause:\n%s", text)
	}
}

func TestWrongInvitationsReachNoEntity(t *testing.T) {
	t.Parallel()
	r := newPoolRig(t, 64)
	r.invite(0)
	for text, want := range map[string]string{
		pool.FormatInvitation("office", [pool.SecretSize]byte{}): "no such invitation",
		pool.FormatInvitation("rack", [pool.SecretSize]byte{}):   "no such invitation",
		"office": "not an invitation",
	} {
		r.present(nil, text).expectRefusal(want)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if facts := countFacts[events.Fact](r.host); r.commands != 2 || facts != 0 {
		t.Errorf("the pool got %d commands, want the operator's 2; other entities recorded %d facts", r.commands, facts)
	}
}

// The dispatcher may act on an earlier session of a worker, so the gateway checks again.
func TestOutsiderIsNotSentAMisdirectedTask(t *testing.T) {
	t.Parallel()
	r := newPoolRig(t, 64)
	w, _ := r.join(t, nil)
	r.host.submit("restricted", r.restricted())
	r.host.dispatch(t, "restricted", 0, w.public())
	r.expectStripped(t, "restricted", eventv1.StripReason_STRIP_REASON_DRAINED)
	if _, input := w.assign("open", r.spec(t, []byte("public"))); string(input) != "public" {
		t.Errorf("the outsider's first task has the input %q", input)
	}
}

func TestEndOfMembershipTakesTasksBack(t *testing.T) {
	t.Parallel()
	for _, connected := range []bool{true, false} {
		for _, revoke := range []bool{true, false} {
			t.Run(fmt.Sprintf("connected=%t,revoke=%t", connected, revoke), func(t *testing.T) {
				r := newPoolRig(t, 64)
				invitation, id := r.invite(0)
				w, _ := r.enter(nil, invitation)
				task, _ := w.assign("job", r.restricted())
				w.ack(task)
				if !connected {
					_ = w.conn.Close()
					r.host.eventually(t, "worker gone", func() bool { return r.host.ready[string(w.public())].Credits == 0 })
				}
				if revoke {
					r.command(&eventv1.RevokeInvitation{Id: id})
				} else {
					r.command(&eventv1.RemoveWorker{Worker: w.public()})
				}
				if connected {
					w.expectClose(invitationCode)
				}
				r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_DRAINED)
				r.present(w.key, invitation, task.Token).expectRefusal("new invitation")
			})
		}
	}
}

func TestRequiringInvitationsDisconnectsOutsiders(t *testing.T) {
	t.Parallel()
	r := newPoolRig(t, 64)
	invitation, _ := r.invite(0)
	member, _ := r.enter(nil, invitation)
	outsider, _ := r.join(t, nil)
	r.required.Store(true)
	r.gw.ReviewMemberships()
	outsider.expectClose(invitationCode)
	r.present(outsider.key, "").expectRefusal("--invitation")
	member.assign("job", r.restricted())
}

func TestIndependentMembersShareAnAddress(t *testing.T) {
	t.Parallel()
	r := newPoolRig(t, 2)
	invitation, _ := r.invite(0)
	var members []*scriptedWorker
	for range 4 {
		w, _ := r.enter(nil, invitation)
		if members = append(members, w); r.host.waitReady(t, w.public()).Group == "" {
			t.Fatal("a member of a pool that is not independent has no identity group")
		}
	}
	task, _ := members[0].assign("job", r.restricted())
	members[0].ack(task)

	r.command(&eventv1.ChangePool{Independent: new(true)})
	members[0].expectClose(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE)
	r.host.eventually(t, "worker gone", func() bool { return r.host.ready[string(members[0].public())].Credits == 0 })
	w, welcome := r.enter(members[0].key, "", task.Token)
	if group := r.host.waitReady(t, w.public()).Group; group != "" || len(welcome.Resume) != 1 {
		t.Errorf("the member is in group %q and resumes %d tasks, want no group and 1 task", group, len(welcome.Resume))
	}
	if !r.host.waitReady(t, w.public()).Exclusive || r.gw.Serves(w.public(), "") {
		t.Error("a member without a network may take unrestricted jobs")
	}
	outsider, _ := r.join(t, nil)
	if r.host.waitReady(t, outsider.public()).Group == "" {
		t.Error("an outsider at the pool's address has no identity group")
	}
}
