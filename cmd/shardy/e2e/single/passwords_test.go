package single

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestPasswordsInURLsAreNotPrinted(t *testing.T) {
	soaktest.SkipShort(t)
	closed, dir := site.FreeAddress(t), t.TempDir()
	serve := "serve --listen 127.0.0.1:0 "
	for _, line := range []string{
		"worker --key-file DIR/key --server http://ann:hunter2@HOST",
		"worker --key-file DIR/key --server HOST,ann:hunter2,hunter2@HOST",
		`worker --key-file DIR/key --server http://ann:hunter2"@HOST`,
		"status --address http://ann:hunter2@HOST",
		"status --json --address http://ann:hunter2@HOST,http://bob:hunter2@HOST",
		"status --address ftp://ann:hunter2/@HOST",
		"context show --address ann:hunter2@HOST",
		"audit replay --log esdb://ann:hunter2%@HOST",
		serve + "--blob-url s3://ann:hunter2/@bucket",
		serve + "--blob-url file://ann:hunter2@HOST/blobs",
		serve + "--traces-endpoint ftp://ann:hunter2@HOST",
		serve + "--mirror https://ann:hunter2@HOST",
		serve + "--worker-origin https://ann:hunter2@HOST",
		serve + "--mesh --mesh-bootstrap ann:hunter2@HOST",
		serve + "--print-config --mesh --mesh-bootstrap http://ann:hunter2@HOST --traces-endpoint ann:hunter2@HOST",
	} {
		args := strings.Fields(line)
		for i := range args {
			args[i] = strings.NewReplacer("HOST", closed, "DIR", dir).Replace(args[i])
		}
		r := site.Command(t, nil, args...)
		if out := r.Out + r.ErrOut; out == "" || strings.Contains(out, "hunter2") || strings.Contains(out, "unknown flag") {
			t.Errorf("shardy %s:\n%s", line, out)
		}
	}
}
