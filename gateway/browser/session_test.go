package browser

import (
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// uploadScript sends a result of 1,600,000 bytes, which take 100 s at the minimum rate, and gets no
// answer. It checks the session every 10 s of virtual time, and returns the second at which it is
// unresponsive. left returns the socket's bufferedAmount at a given second.
const uploadScript = `
import { Session } from "./session";
globalThis.upload = (left) => {
  let second = 0;
  Date.now = () => second * 1000;
  globalThis.setTimeout = () => {};
  globalThis.WebSocket = class {
    static OPEN = 1;
    readyState = 1;
    send() {}
    get bufferedAmount() { return left(second); }
  };
  const session = new Session({});
  session.send(new Uint8Array(100), new Uint8Array(1_600_000));
  while (second < 1000 && !session.unresponsive) second += 10;
  return second;
};
`

func TestStalledUploadEndsTheConnection(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openScript(t, uploadScript)
	for _, c := range []struct {
		name, left string
		want       int
	}{
		{"stalled after 20 s", "1_600_000 - 16_000 * Math.min(s, 20)", 80},
		{"sent at the minimum rate", "Math.max(0, 1_600_000 - 16_000 * s)", 140},
		{"counted in whole messages", "s < 100 ? 1_600_000 : 0", 140},
	} {
		if got := browsertest.Say[int](tab, "upload((s) => "+c.left+")"); got != c.want {
			t.Errorf("%s: unresponsive after %d s, want %d s", c.name, got, c.want)
		}
	}
}
