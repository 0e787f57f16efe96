package cli

import (
	"bytes"
	"image/png"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

func TestInferOnGPU(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.write("halved.onnx", infertest.HalvingNetwork.Bytes())
	s.write("line.onnx", linearNetwork.Bytes())
	s.write("x.csv", []byte("1,2\n3,-4\n100,0.2\n"))
	s.expect(t, 0, "supported: see --card", "infer", "halved.onnx")
	s.expect(t, 0, `"card":true`, "infer", "halved.onnx", "--json")
	s.expect(t, 0, "not supported: ", "infer", "line.onnx")
	s.expect(t, 4, "omit --card: ", "infer", "line.onnx", "--input", "x.csv", "--card")
	s.expect(t, 2, "cannot be combined", "infer", "halved.onnx", "--card", "--stages", "2")
	const want = "sample,y_0,y_1\n1,0.25,1.125\n2,2,-1.625\n3,9.625,2.5\n"
	for _, args := range [][]string{{}, {"--card"}} {
		if s.expect(t, 0, "3 samples computed and verified", append([]string{"infer", "halved.onnx", "--input", "x.csv", "--timeout", "5m"}, args...)...); s.out != want {
			t.Errorf("%v: %s", args, s.out)
		}
	}
}

// TestInferImagesOnGPU checks that --card gives the same scores as the default for a network with
// byte inputs and integer outputs.
func TestInferImagesOnGPU(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.write("fashion.onnx", examples.Fashion)
	photographs, err := examples.Photographs()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range photographs[:3] {
		var b bytes.Buffer
		if err := png.Encode(&b, p); err != nil {
			t.Fatal(err)
		}
		s.write("photos/"+p.Name+".png", b.Bytes())
	}
	args := []string{"infer", "fashion.onnx", "--input", "photos", "--top", "0", "--timeout", "5m"}
	s.expect(t, 0, "3 samples computed and verified", args...)
	want := s.out
	if s.expect(t, 0, "3 samples computed and verified", append(args, "--card")...); s.out != want {
		t.Errorf("got %s, want\n%s", s.out, want)
	}
}
