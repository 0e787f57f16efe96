package sharing

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func TestServiceHasNormalWeightOnlyDuringUrgentCalls(t *testing.T) {
	for _, c := range []struct {
		unit           string
		kind           CallKind
		before, during string
	}{
		{unit: serviceUnit, kind: UrgentCall, before: "1\n", during: "100\n"},
		{unit: serviceUnit, kind: TaskCall, before: "1\n", during: "1\n"},
		{unit: serviceUnit, kind: UrgentCall, before: "100\n", during: "100\n"},
		{unit: "terminal.scope", kind: UrgentCall, before: "1\n", during: "1\n"},
	} {
		root := t.TempDir()
		file := "sys/fs/cgroup/app.slice/" + c.unit + "/cpu.weight"
		err := os.CopyFS(root, fstest.MapFS{
			"proc/self/cgroup": {Data: []byte("1:net_cls:/\n0::/app.slice/" + c.unit + "\n")},
			file:               {Data: []byte(c.before)},
		})
		if err != nil {
			t.Fatal(err)
		}
		s := NewSet(1)
		s.weight = findServiceWeight(root)
		var during []byte
		err = join(t, s, 1).Do(t.Context(), c.kind, func(context.Context, *sandbox.Sandbox) (err error) {
			during, err = os.ReadFile(filepath.Join(root, file))
			return err
		})
		after, _ := os.ReadFile(filepath.Join(root, file))
		if string(during) != c.during || string(after) != c.before {
			t.Errorf("%+v: the weight is %q during the call and %q after it (%v)", c, during, after, err)
		}
	}
}
