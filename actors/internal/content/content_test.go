package content_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/internal/content"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestEachOwnerIsRecordedOnce(t *testing.T) {
	entity := content.EntityType.Open("ab")
	for _, c := range []struct {
		owner string
		facts int
	}{{"ann", 1}, {"ann", 0}, {"bob", 1}, {"ann", 0}, {"", 0}} {
		d, err := entity.Decide(1, &eventv1.Command{Kind: &eventv1.Command_ClaimContent{ClaimContent: &eventv1.ClaimContent{Owner: c.owner}}})
		if len(d.Facts) != c.facts || (err != nil) != (c.owner == "") {
			t.Fatalf("claim by %q: %v, %v; want %d facts", c.owner, d.Facts, err, c.facts)
		}
		for _, f := range d.Facts {
			if err := entity.Evolve(f); err != nil {
				t.Fatal(err)
			}
		}
	}
}
