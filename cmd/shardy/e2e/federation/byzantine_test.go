package federation

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// TestByzantineValidator gives the key of one of four validators to a process that violates the
// protocol, while clients send payments through the three honest orchestrators. In turn, the
// process:
//
//   - proposes a wrong state as the leader;
//   - replays old messages;
//   - floods streams and gossip;
//   - serves false heights, blocks and snapshots to a joining node;
//   - votes for two blocks at once.
//
// The honest validators must stay up and agree, the joiner must get the same chain, no payment may
// be lost or duplicated, and the ledger must slash the Byzantine validator and remove it from the
// validator set.
func TestByzantineValidator(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	f := newFederation(t, federationConfig{validators: 4, clients: 8, observers: []string{"joiner"}})
	honest := f.operators[1:4:4]
	v := f.startByzantine(f.operators[0])
	f.launch(honest...)
	f.awaitVoting(honest...)
	tr := f.startTraffic(50*time.Millisecond, honest...)
	honest[0].awaitHeight(10)
	awaitBlocks := func(blocks uint64) {
		t.Helper()
		for _, m := range honest {
			m.awaitHeight(honest[0].height() + blocks)
		}
		f.checkRunning(honest...)
	}

	before := v.send("on propose")
	v.awaitCount("proposals", 1, before)
	t.Logf("after the Byzantine leader's invalid proposals, the others resumed in %s", f.awaitNewLeader(v.operator, honest))
	v.send("off propose")
	awaitBlocks(10)

	before = v.send("on repeat")
	v.awaitCount("repeated", 100, before)
	awaitBlocks(20)
	v.send("off repeat")

	before = v.send("on flood")
	v.awaitCount("frames", 50, before)
	v.awaitCount("said", 50, before)
	awaitBlocks(20)
	v.send("off flood")

	before = v.send("on serve")
	joiner := f.operators[4]
	for i, flag := range joiner.Flags { // Make the Byzantine validator the joiner's first bootstrap peer.
		if flag == "--mesh-bootstrap" {
			joiner.Flags = append(joiner.Flags[:i:i], flag, v.address(), flag, honest[0].address())
			break
		}
	}
	f.launch(joiner)
	joiner.awaitHeight(honest[0].height())
	v.awaitCount("boasts", 1, before)

	v.send("on vote")
	f.awaitValidatorSet(2, 3, append([]*operator{joiner}, honest...)...)
	v.send("on flood") // Flood again, now as a removed validator.
	awaitBlocks(10)
	for _, m := range honest {
		a := new(ledgerv1.Account)
		f.must(proto.Unmarshal(m.provenValue(accountProofRequest(v.public()), seal.AccountKey(v.public())), a))
		if !a.Tombstoned || a.Stake >= stake || a.Slashed == 0 {
			t.Errorf("%s proves the account %v for the Byzantine validator, want it tombstoned and slashed", m.name, a)
		}
	}
	t.Logf("misbehaviour counters: %v", v.send("off flood"))
	tr.finish(honest...)
	f.checkRunning(append([]*operator{joiner}, honest...)...)
	f.checkAgreement(append([]*operator{joiner}, honest...)...)
}
