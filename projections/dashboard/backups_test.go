package dashboard

import (
	"context"
	"net/http"
	"strings"
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// listedBackups has a fixed list, and passes on the viewers that request a backup.
type listedBackups struct {
	list     *operatorv1.ListBackupsResponse
	requests chan string
}

func (l listedBackups) ListBackups(context.Context) (*operatorv1.ListBackupsResponse, error) {
	return l.list, nil
}

func (l listedBackups) RequestBackup(_ context.Context, by string) error {
	l.requests <- by
	return nil
}

func TestBackupPage(t *testing.T) {
	t.Parallel()
	newFixture(t, func(*Deps) {}).expectPage("/backups", "no recorded backup", "never been restored")

	source := listedBackups{requests: make(chan string, 2), list: &operatorv1.ListBackupsResponse{
		Destination: "/mnt",
		Backups:     []*eventv1.BackupCompleted{{AtUs: 1, Destination: "<b>mnt", Missing: 3}},
		Restores:    []*eventv1.DeploymentRestored{{AtUs: 1, By: "root@vm", Size: 100, PublishedSize: 142}},
	}}
	s := newFixture(t, func(d *Deps) { d.Backups, d.Access = source, testTokens })
	s.post("/login", "token", "operator-token", "next", "/")
	body := s.expectPage("/backups", "Missing blobs: 3", "root@vm", "at least 42")
	if strings.Contains(body, "<b>mnt") || strings.Contains(body, "Back up now") {
		t.Errorf("the destination is not escaped, or an operator sees the button:\n%s", body)
	}
	if got := s.post("/backups/now"); got.status != http.StatusForbidden {
		t.Errorf("an operator's request has the status %d", got.status)
	}
	s.post("/login", "token", "admin-token", "next", "/")
	s.expectPage("/backups", "Back up now")
	if s.post("/backups/now"); len(source.requests) != 1 || <-source.requests != "ada" {
		t.Error("the admin's request is not the only one")
	}
}
