package reload

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// This file reads and edits the file that lists API tokens by their hashes.

const maxBytes = 16 << 20

// An InvalidTokensError reports a file whose content is not a list of tokens.
type InvalidTokensError struct {
	File string
	Err  error
}

func (e *InvalidTokensError) Error() string { return fmt.Sprintf("tokens %s: %v", e.File, e.Err) }

func (e *InvalidTokensError) Unwrap() error { return e.Err }

// errEmpty exists because an orchestrator without tokens would take every caller for an admin.
var errEmpty = errors.New("the file contains no tokens")

// ReadTokens returns the tokens in a file, of which there must be at least one. It does not validate them.
func ReadTokens(name string) ([]operator.Token, error) {
	data, err := written.File(name, maxBytes)
	if err != nil {
		return nil, err
	}
	tokens, err := parse(data)
	if err != nil {
		return nil, &InvalidTokensError{name, err}
	}
	return tokens, nil
}

func parse(data []byte) (tokens []operator.Token, err error) {
	if len(bytes.TrimSpace(data)) > 0 {
		err = written.JSON(data, &tokens)
	}
	if err == nil && len(tokens) == 0 {
		err = errEmpty
	}
	return tokens, err
}

// format writes one token on each line.
func format(tokens []operator.Token) ([]byte, error) {
	lines := make([][]byte, len(tokens))
	for i, t := range tokens {
		var err error
		if lines[i], err = json.Marshal(t); err != nil {
			return nil, err
		}
	}
	return fmt.Appendf(nil, "[\n  %s\n]\n", bytes.Join(lines, []byte(",\n  "))), nil
}

// EditTokens atomically replaces the tokens in a file, which may be missing or empty, with the result of change.
// It follows symbolic links. A new file has the mode 0600, and an existing one keeps its mode and owner.
// Concurrent edits take turns.
func EditTokens(ctx context.Context, name string, change func([]operator.Token) ([]operator.Token, error)) error {
	name, err := resolve(name)
	if err != nil {
		return err
	}
	// As in Git, the lock is also the temporary file, so the rename releases it.
	next, err := lock(ctx, name+".lock")
	if err != nil {
		return err
	}
	err = errors.Join(write(next, name, change), next.Close())
	if err == nil {
		err = os.Rename(next.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(next.Name()))
	}
	return durable.SyncDir(filepath.Dir(name))
}

func resolve(name string) (string, error) {
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		return name, nil
	}
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return "", fmt.Errorf("%s is not a regular file", name)
	}
	return filepath.EvalSymlinks(name)
}

// lockTimeout is how long Edit waits for other edits.
const lockTimeout = 10 * time.Second

func lock(ctx context.Context, name string) (*os.File, error) {
	for start := time.Now(); ; {
		f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if !errors.Is(err, fs.ErrExist) {
			return f, err
		}
		if time.Since(start) > lockTimeout {
			return nil, fmt.Errorf("%s exists; remove it unless another command is editing the tokens", name)
		}
		if err := ctxtime.Sleep(ctx, 20*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// write writes the changed tokens of the named file to next.
func write(next *os.File, name string, change func([]operator.Token) ([]operator.Token, error)) error {
	tokens, err := ReadTokens(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errEmpty) {
		return err
	}
	if tokens, err = change(tokens); err != nil {
		return err
	}
	if err := operator.ValidateTokens(tokens); err != nil {
		return &InvalidTokensError{name, err}
	}
	data, err := format(tokens)
	if err != nil {
		return err
	}
	if len(data) > maxBytes {
		return fmt.Errorf("%s would be %w: more than %d bytes", name, written.ErrTooLarge, maxBytes)
	}
	if old, err := os.Stat(name); err == nil {
		if err := copyOwner(next, old); err != nil {
			return fmt.Errorf("cannot keep the owner and the group of %s; run the command as root: %w", name, err)
		}
		if err := next.Chmod(old.Mode().Perm()); err != nil {
			return err
		}
	}
	if _, err := next.Write(data); err != nil {
		return err
	}
	return next.Sync()
}
