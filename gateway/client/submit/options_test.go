package submit

import (
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestPackagesOfLaterStagesAreCompiledInThePoolAndChecked(t *testing.T) {
	read := new(Request)
	stage := read.AddStage("second.py", eventv1.StageFeed_STAGE_FEED_EACH, new(Request))
	flags := Options{Pool: "lab", MaxWrong: 10_000}
	if err := flags.OverrideStages(read, "pipeline.yaml"); err != nil {
		t.Fatal(err)
	}
	if compile := stage.Request.forPackages(nil); compile.Pool != "lab" || compile.MaxWrong != 1 {
		t.Errorf("the packages have the pool %q and the bound %d, want lab and 1", compile.Pool, compile.MaxWrong)
	}
	if read.MaxWrong != flags.MaxWrong {
		t.Errorf("the run has the bound %d, want %d", read.MaxWrong, flags.MaxWrong)
	}
}

func TestPackagesAreCheckedInFullWithoutARequestedBound(t *testing.T) {
	compile := new(Options).forPackages(nil)
	if got := compile.policy().GetMaxWrongPerMillion(); got != 1 {
		t.Errorf("the packages have the bound %d, want 1", got)
	}
}
