package sandbox

import (
	"testing"
	"time"
)

// The parent's exit closes its handle of the job, as release does here. The child's input stays
// open, so only the job can end it.
func TestJobObjectKillsChild(t *testing.T) {
	s := open(t, Config{})
	if c, err := s.Confinement(t.Context()); err != nil || c.Active != "job-object" || c.Missing == "" {
		t.Fatalf("confinement is %#v, %v", c, err)
	}
	checkUsable(t, s)
	release, err := adopt(s.child.cmd.Process, s.cfg)
	if err != nil {
		t.Fatal(err)
	}
	release()
	select {
	case <-s.child.exited:
	case <-time.After(time.Minute):
		t.Fatal("the child outlived its job")
	}
	checkUsable(t, s)
}
