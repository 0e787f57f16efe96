package card

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// A software GPU passes the orchestrator's benchmark, and then runs another kernel.
func TestSoftwareGPU(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	browsertest.Need(t)
	c, err := Open(t.Context(), append(browsertest.SoftwareGPU, chromedp.NoSandbox)...)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if !strings.Contains(c.Name, "swiftshader") {
		t.Errorf("the GPU's name is %q, want swiftshader in it", c.Name)
	}
	s, err := Measure(t.Context(), c)
	if err != nil || !s.Agrees || s.Mops == 0 || s.Side < challenge.MinSide {
		t.Errorf("%+v, %v", s, err)
	}
	text, err := os.ReadFile("../../../actors/workload/wgsl/testdata/hash.wgsl")
	if err != nil {
		t.Fatal(err)
	}
	k, err := wgsl.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	input := make([]byte, k.Input())
	first, _, err := c.Run(t.Context(), k, input)
	if err != nil || len(first) != k.Output() {
		t.Fatalf("%d bytes, %v", len(first), err)
	}
	input[0]++
	if second, _, err := c.Run(t.Context(), k, input); err != nil || bytes.Equal(first, second) {
		t.Errorf("a different input gave the same output (error: %v)", err)
	}
	if _, _, err := c.Run(t.Context(), k, input[1:]); err == nil {
		t.Error("a short input was accepted")
	}
}

func TestNoGPU(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	browsertest.Need(t)
	c, err := Open(t.Context(), chromedp.NoSandbox, chromedp.Flag("enable-unsafe-webgpu", false), chromedp.Flag("disable-features", "WebGPU"))
	if !errors.Is(err, ErrNone) {
		t.Errorf("%v, %v", c, err)
	}
}
