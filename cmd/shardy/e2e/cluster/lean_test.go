package cluster

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
)

// TestALeanProcess asks a process that keeps no lists for everything that is made of them, also when nobody else is there.
func TestALeanProcess(t *testing.T) {
	u := prepare(t, false)
	keeper, lean := u.add(), u.add("--lean")
	u.start()
	u.crew(2)
	primes := u.Admit("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.Small(site.Rand(t), 10)
	u.Submit(primes, "lean", tasks, nil)
	u.Settled(tasks)

	ask := func(args ...string) site.Result {
		return site.Command(t, nil, append([]string{"--address", "http://" + lean.addr}, args...)...)
	}
	for _, c := range []struct {
		want string
		args []string
	}{
		{tasks[0].ID, []string{"job", "list", "--json"}},
		{keeper.name, []string{"status"}},
		{"lean", []string{"cluster", "status"}},
		{"Signature verified", []string{"audit", "explain", tasks[0].ID}},
		{"", []string{"dlq", "list"}},
	} {
		if r := ask(c.args...); r.Code != 0 || !strings.Contains(r.Out, c.want) {
			t.Errorf("%q: exit %d, no %q in\n%s%s", c.args, r.Code, c.want, r.Out, r.ErrOut)
		}
	}
	for page, want := range map[string]string{"/": "<html", "/checkpoint": "\n"} {
		u.Poll(page, func() bool { // the first checkpoint is signed some time after the first record
			res, err := http.Get("http://" + lean.addr + page)
			u.Must(err)
			text, err := io.ReadAll(res.Body)
			u.Must(err)
			u.Must(res.Body.Close())
			return res.StatusCode == http.StatusOK && strings.Contains(string(text), want)
		})
	}

	keeper.Kill()
	u.Poll("the lean one is alone", func() bool {
		names, _ := lean.members(t.Context())
		return len(names) == 1
	})
	if r := ask("job", "list"); r.Code == 0 || !strings.Contains(r.ErrOut, "no other cluster member is available to serve lists") {
		t.Errorf("without a keeper: exit %d\n%s", r.Code, r.ErrOut)
	}
	if r := ask("job", "describe", tasks[0].ID); r.Code != 0 {
		t.Errorf("a job needs no keeper: exit %d\n%s", r.Code, r.ErrOut)
	}
	u.run(keeper)
	u.whole()
	u.end()
}
