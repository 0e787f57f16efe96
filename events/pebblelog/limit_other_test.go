//go:build !unix

package pebblelog

import "errors"

func limitFileSize(uint64) error { return errors.ErrUnsupported }
