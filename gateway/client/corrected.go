package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
)

// writeCorrected is like WriteOutput, but starts again after a correction if it can take back what it has written. It
// first waits for the pipeline to end, so that many corrections cost one more download.
func (c *Client) writeCorrected(ctx context.Context, id string, out io.Writer, o OutputOptions) error {
	truncate := truncater(out)
	for {
		_, err := c.WriteOutput(ctx, id, out, o)
		if Reason(err) != "OUTPUT_CORRECTED" || truncate == nil {
			return err
		}
		if err := truncate(); err != nil {
			return err
		}
		if _, err := c.Wait(ctx, id, nil); err != nil {
			return err
		}
	}
}

// truncater returns a function that restores the present content of out, or nil if that is impossible. Other processes
// may write to the file behind standard output.
func truncater(out io.Writer) func() error {
	switch out := out.(type) {
	case *bytes.Buffer:
		size := out.Len()
		return func() error {
			out.Truncate(size)
			return nil
		}
	case *os.File:
		info, err := out.Stat()
		if err != nil || !info.Mode().IsRegular() || out == os.Stdout {
			return nil
		}
		at, err := out.Seek(0, io.SeekCurrent)
		if err != nil || at != info.Size() {
			return nil
		}
		return func() error {
			_, err := out.Seek(at, io.SeekStart)
			return errors.Join(err, out.Truncate(at))
		}
	}
	return nil
}
