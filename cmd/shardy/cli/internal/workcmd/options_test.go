package workcmd

import (
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestPackagesOfLaterStagesAreCompiledInThePoolAndChecked(t *testing.T) {
	read := new(RunFlags)
	read.command()
	stage, _ := read.addStage("second.py", eventv1.StageFeed_STAGE_FEED_EACH)
	flags := Options{pool: "lab", maxWrong: 10_000}
	if err := flags.overrideStages(read, "pipeline.yaml"); err != nil {
		t.Fatal(err)
	}
	if compile := stage.flags.forPackages(nil); compile.pool != "lab" || compile.maxWrong != 1 {
		t.Errorf("the packages have the pool %q and the bound %d, want lab and 1", compile.pool, compile.maxWrong)
	}
	if read.maxWrong != flags.maxWrong {
		t.Errorf("the run has the bound %d, want %d", read.maxWrong, flags.maxWrong)
	}
}

func TestPackagesAreCheckedInFullWithoutARequestedBound(t *testing.T) {
	compile := new(Options).forPackages(nil)
	if got := compile.policy().GetMaxWrongPerMillion(); got != 1 {
		t.Errorf("the packages have the bound %d, want 1", got)
	}
}
