package reload_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/internal/reload"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestRepeatedCommandIsRecordedOnce(t *testing.T) {
	first := &eventv1.ConfigReloaded{Node: "anna", File: "tokens", AtUs: 1, Added: []string{"ci"}}
	second := &eventv1.ConfigReloaded{Node: "anna", File: "certificate", AtUs: 1}
	story.Of(t, &reload.EntityType, "ab").
		When(&eventv1.RecordReload{Reload: first}).Then(first).
		When(&eventv1.RecordReload{Reload: first}).Nothing().
		When(&eventv1.RecordReload{Reload: second}).Then(second).
		When(&eventv1.RecordReload{}).Refuses(reload.ErrInvalid)
}
