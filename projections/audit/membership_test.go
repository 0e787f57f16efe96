package audit_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/audit/audittest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The world's dispatcher knows nothing of pools, and takes any of its workers.
func TestReplayFindsSlotsThatLeftTheirPool(t *testing.T) {
	var sum [32]byte
	id := pool.InvitationID(sum)
	for name, c := range map[string]struct {
		script string
		want   int
	}{
		"members":                     {"enrol submit", 0},
		"members until after the job": {"enrol submit revoke", 0},
		"a revocation on its way":     {"enrol revoke submit", 0},
		"outsiders":                   {"submit", 2},
		"later members":               {"submit enrol", 2},
		"former members":              {"enrol revoke wait submit", 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := audittest.New(t)
			command := func(m proto.Message) { w.Do(pool.Address("office"), story.Command(0, m)) }
			command(&eventv1.CreatePool{Name: "office"})
			command(&eventv1.IssueInvitation{Sha256: sum[:], ValidS: 3600})
			for step := range strings.FieldsSeq(c.script) {
				switch step {
				case "enrol":
					for _, key := range w.Workers {
						command(&eventv1.EnrolWorker{Worker: audittest.Public(key), Invitation: id})
					}
				case "revoke":
					command(&eventv1.RevokeInvitation{Id: id})
				case "wait":
					for range 60_000 { // Each command takes a millisecond.
						command(&eventv1.RevokeInvitation{Id: id})
					}
				case "submit":
					w.Submitted(func(s *eventv1.SubmitJob) { s.Spec.Pool = "office" })
					w.Work()
				}
			}
			found := replay(t, w.Log, audit.Options{Blobs: w}).Found
			if len(found) != c.want || c.want > 0 && found[0].Kind != audit.Membership {
				t.Errorf("found %v, want %d divergences of membership", found, c.want)
			}
		})
	}
}
