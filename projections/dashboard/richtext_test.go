package dashboard

import (
	"strings"
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Valid worker keys and entity IDs become links, and invalid ones do not.
func TestDescriptionsLinkToEntities(t *testing.T) {
	t.Parallel()
	key := make([]byte, 32)
	s := describeFact(&eventv1.AssignmentDispatched{Worker: key})
	if want := "/workers/" + strings.Repeat("00", 32); s[1].Href != want {
		t.Errorf("%v does not link to %s", s, want)
	}
	if w := jobSpan("../../etc"); w.Href != "" {
		t.Errorf("%v links to an invalid ID", w)
	}
	for stream, want := range map[string]string{
		"job-01k9x2v00000000000000000zz":          "/jobs/01k9x2v00000000000000000zz",
		"assignment-01k9x2v00000000000000000zz-3": "/jobs/01k9x2v00000000000000000zz",
		"pipeline-01k9x2v00000000000000000zz":     "/pipelines/01k9x2v00000000000000000zz",
		"worker-" + strings.Repeat("00", 32):      "/workers/" + strings.Repeat("00", 32),
		"worker-zz":                               "", "shard-7": "", "nonsense": "", "": "", "job-": "", "assignment-x": "",
	} {
		if _, where := describeStream(stream); where.Href != want {
			t.Errorf("%q links to %q, want %q", stream, where.Href, want)
		}
	}
}
