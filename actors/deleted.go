package actors

import (
	"errors"
	"fmt"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors concern the deletion of content.
var (
	// ErrDeleted is the refusal of a job or a pipeline whose content was deleted.
	ErrDeleted = errors.New("the content was deleted")
	// ErrOpen is returned for the deletion of work that has not ended.
	ErrOpen = errors.New("the work is still open")
	// ErrOtherWork is returned for the deletion of work that was dropped, if new work has its ID.
	ErrOtherWork = errors.New("the deletion is meant for earlier work with the same ID")
	// ErrErasing is the host's refusal of a command that would use content which a deletion may be
	// erasing. The sender must store the content again and repeat the command.
	ErrErasing = errors.New("a deletion of the same content is in progress or has just ended: send the content again")
)

// Deleted returns an ErrDeleted that says when and by whom the content was deleted, or nil if d is nil.
func Deleted(d *eventv1.ContentDeleted) error {
	if d == nil {
		return nil
	}
	return fmt.Errorf("%w at %s by %s", ErrDeleted, time.UnixMicro(d.AtUs).UTC().Format(time.RFC3339), d.By)
}

// CheckSubmitted returns ErrOtherWork if a command deletes work that was submitted at another time. c may be nil.
func CheckSubmitted(c *eventv1.DeleteContent, submittedUs int64) error {
	if want := c.GetSubmittedUs(); want != 0 && submittedUs != 0 && want != submittedUs {
		return ErrOtherWork
	}
	return nil
}
