package dashboard

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Backups supplies the data of the page of backups, and executes its form.
type Backups interface {
	ListBackups(ctx context.Context) (*operatorv1.ListBackupsResponse, error)
	// RequestBackup starts a backup on behalf of a viewer, without waiting for it.
	RequestBackup(ctx context.Context, by string) error
}

// backupPages serves the recorded backups and restores.
type backupPages struct {
	source Backups // nil if the orchestrator records none
}

func linkBackups() string { return "/backups" }

func (pg *backupPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{
				name:     "backups",
				route:    linkBackups(),
				title:    "Backups",
				nav:      "backups",
				audience: staffOnly,
				every:    2 * time.Second,
				view:     pg.show,
			},
		},
		actions: []action{{route: linkBackups() + "/now", roles: access.Admin, do: pg.request}},
	}
}

func (pg *backupPages) request(ctx context.Context, q *pageRequest) (string, string, error) {
	if pg.source == nil {
		return "", linkBackups(), &Refusal{Code: "NO_BACKUP_DESTINATION", Text: "This orchestrator writes no backups."}
	}
	return "The backup was requested. It is listed here when it is complete.", linkBackups(), pg.source.RequestBackup(ctx, q.Viewer.Name)
}

type backupsView struct {
	Summary  richText
	Tone     tone
	Backups  table
	Restores table
	Now      *form // nil unless the orchestrator has a destination
}

func (pg *backupPages) show(ctx context.Context, _ *pageRequest) (_ any, err error) {
	list := new(operatorv1.ListBackupsResponse)
	if pg.source != nil {
		if list, err = pg.source.ListBackups(ctx); err != nil {
			return nil, err
		}
	}
	v := &backupsView{Backups: backupTable(list), Restores: restoreTable(list.Restores)}
	v.Summary, v.Tone = backupSummary(list)
	if list.Destination != "" {
		v.Now = &form{Action: linkBackups() + "/now", Button: "Back up now"}
	}
	return v, nil
}

func backupSummary(list *operatorv1.ListBackupsResponse) (richText, tone) {
	switch {
	case list.Error != "":
		return richText{textf("The last backup has failed: %s", phrase.Clip(sanitize(list.Error), 400))}, toneDead
	case len(list.Backups) == 0:
		return richText{textf("This deployment has no recorded backup.")}, toneMismatch
	case list.Backups[0].Missing > 0:
		return richText{
			textf("The latest backup lacks content that is missing from the blob store. Missing blobs: %s.",
				formatCount(list.Backups[0].Missing)),
		}, toneDead
	}
	return richText{textf("The latest backup has %s events.", formatCount(list.Backups[0].Events))}, toneVerified
}

func backupTable(list *operatorv1.ListBackupsResponse) table {
	t := table{
		Caption: "Backups", Columns: columns("When", "State", "Destination", "By", "Events#", "Written#"),
		Empty: emptyState{
			Title:   "No backups",
			Text:    "A backup can be made while the orchestrator runs:",
			Command: "shardy backup /mnt/backups/shardy",
		},
	}
	for i, b := range list.Unfinished {
		t.add(fmt.Sprintf("started-%d-%d", b.AtUs, i), microsCell(b.AtUs), badgeCell(toneWaiting, "started"),
			textCell(b.Destination), textCell(b.By), emptyCell(), emptyCell())
	}
	for i, b := range list.Backups {
		state := badgeCell(toneVerified, "complete")
		if b.Missing > 0 {
			state = badgeCell(toneDead, "lacks content").withDetail(formatCount(b.Missing) + " missing")
		}
		t.add(fmt.Sprintf("backup-%d-%d", b.AtUs, i), microsCell(b.AtUs), state,
			textCell(b.Destination).withDetail("backup "+strconv.FormatUint(b.Number, 10)),
			textCell(b.By), countCell(b.Events).withDetail(formatCount(b.NewEvents)+" new"), bytesCell(b.Bytes))
	}
	return t
}

func restoreTable(all []*eventv1.DeploymentRestored) table {
	t := table{
		Caption: "Restores", Columns: columns("When", "By", "Source", "Events kept#", "Events lost"),
		Empty: emptyState{Title: "No restores", Text: "This deployment has never been restored from a backup."},
	}
	for i, r := range all {
		source := textCell("an adopted log")
		if r.Backup != "" {
			source = textCell(r.Backup).withDetail("backup " + strconv.FormatUint(r.Number, 10))
		}
		lost := badgeCell(toneMismatch, "unknown")
		if r.PublishedSize > r.Size {
			lost = badgeCell(toneDead, "at least "+formatCount(r.PublishedSize-r.Size))
		} else if r.PublishedSize > 0 {
			lost = badgeCell(toneDead, "another history")
		}
		t.add(fmt.Sprintf("restore-%d-%d", r.AtUs, i), microsCell(r.AtUs), textCell(r.By).withDetail(r.Reason), source,
			countCell(r.Size), lost)
	}
	return t
}
