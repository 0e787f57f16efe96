// Package backup copies a running deployment to a directory or a bucket, and restores it from there.
// docs/how-to/backup.md describes the format.
//
// A destination is a sequence of numbered manifests. Each adds objects with events and content to those of
// its predecessors, and the last manifest of a run marks a complete backup. These rules keep a destination
// consistent without a lock, even if a run is killed or two run at once:
//
//   - An object is written once, under a random name in the directory of the manifest that will list it.
//     A repair writes the same bytes again.
//   - A manifest is written after its objects, and only if its number is free. Manifests are never removed, so
//     a run that has lost a number to another run can never commit what it has written for that number.
//   - An object is removed only if the manifest of its directory exists, and either does not list it or is
//     followed by one that replaces it. A run also removes its own objects if it fails before it tries to commit them.
//   - A manifest with events is committed only together with, or after, the content that they refer to.
//
// A run first checks the objects that it builds on, and either repairs them or fails. It holds the manifests, a listing
// and a few objects in memory, the hashes of the content that the latest manifests have added, and
// those of the content that is missing or was deleted since the previous backup.
package backup

import "errors"

// These are the errors of the package; test for them with errors.Is.
var (
	// ErrRefused means that a destination or a target is in a state in which the operation would be wrong.
	ErrRefused = errors.New("refused")
	// ErrDamaged means that a file of a backup is missing or has changed.
	ErrDamaged = errors.New("the backup is damaged")
	// ErrNoBackup means that a location has no complete backup, or not the requested one.
	ErrNoBackup = errors.New("no backup")
)
