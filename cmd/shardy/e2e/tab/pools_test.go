package tab

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// TestTabJoinsAPoolByLink follows a tab in a deployment that requires invitations: it is refused, opens a link, works for
// the pool, is reloaded, loses its invitation, and opens the link of another.
func TestTabJoinsAPoolByLink(t *testing.T) {
	soaktest.SkipShort(t)
	browser := browsertest.Start(t)
	s := site.Open(t, site.QuickPolicy(), "--require-invitation")
	s.MustRun("pool", "create", "office")
	s.StartWorkers(1, "--invitation", s.Invite("office"))
	awaitReason := func(tab *browsertest.Tab, text string) {
		tab.Helper()
		tab.Await(`document.getElementById("state-why").textContent.includes("` + text + `")`)
	}
	uninvited := join(s, browser)
	awaitReason(uninvited, "only invited workers")
	uninvited.Close()

	var invitation struct{ Secret, Link string }
	s.RunJSON(0, "pool", "invite", "office").JSON(t, &invitation)
	tab := browsertest.Open(t, browser, invitation.Link, site.Timeout(30*time.Second))
	tab.Await(`location.hash === "" && document.getElementById("go").disabled === false`)
	tab.Do(chromedp.Click("#go"))
	awaitReason(tab, "member of pool office")
	tab.Do(chromedp.Reload())
	awaitReason(tab, "member of pool office")
	tasks := site.SmallTasks(site.Rand(t), 4)
	s.SubmitToPool("office", s.AdmitModule("primes", site.Task{Low: 2, High: 100}.Chunk()), "first", tasks)
	s.AwaitVerified(tasks)
	tab.Await(`Number(document.getElementById("recorded").textContent) >= 4`)

	s.MustRun("pool", "revoke", "office", invitation.Secret, "--yes")
	awaitReason(tab, "revoked")

	s.RunJSON(0, "pool", "invite", "office").JSON(t, &invitation)
	tab.Await(`(location.href = "` + invitation.Link + `") !== ""`) // Only the fragment differs, so the page stays.
	awaitReason(tab, "You are invited to a pool")
	tab.Do(chromedp.Click("#go"))
	awaitReason(tab, "member of pool office")
	s.Stop()
	s.CheckLog()
}
