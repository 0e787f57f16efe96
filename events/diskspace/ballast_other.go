//go:build !linux

package diskspace

import "errors"

// Only Linux has a ballast file.

func allocate(string, int64) error { return errors.ErrUnsupported }

func ballastOn(_, _ string) int64 { return 0 }
