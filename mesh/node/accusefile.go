package node

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events/durable"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxAccusations limits the pending accusations. There is at most one per key, because a key is
// slashed for equivocation only once.
const maxAccusations = 256

var errAccusationFile = errors.New("the accusations file is corrupt")

// readAccusations reads the accusations that were pending when the process exited. The file holds
// length-prefixed Equivocation messages followed by their SHA-256. The evidence need not be
// trusted, because it is verified before use.
func readAccusations(path string) ([]*ledgerv1.Equivocation, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, maxAccusations*ledger.MaxTransactionBytes+sha256.Size+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	return parseAccusations(b)
}

func parseAccusations(b []byte) ([]*ledgerv1.Equivocation, error) {
	end := len(b) - sha256.Size
	if end < 0 {
		return nil, fmt.Errorf("%w: it has only %d bytes", errAccusationFile, len(b))
	}
	if sum := sha256.Sum256(b[:end]); !bytes.Equal(sum[:], b[end:]) {
		return nil, fmt.Errorf("%w: checksum mismatch", errAccusationFile)
	}
	r := bufio.NewReader(bytes.NewReader(b[:end]))
	var list []*ledgerv1.Equivocation
	for {
		e := new(ledgerv1.Equivocation)
		err := (protodelim.UnmarshalOptions{MaxSize: ledger.MaxTransactionBytes}).UnmarshalFrom(r, e)
		if errors.Is(err, io.EOF) {
			return list, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errAccusationFile, err)
		}
		if len(list) == maxAccusations {
			return nil, fmt.Errorf("%w: it has more than %d entries", errAccusationFile, maxAccusations)
		}
		list = append(list, e)
	}
}

// writeAccusations replaces the accusations file atomically.
func writeAccusations(path string, list []*ledgerv1.Equivocation) error {
	var b bytes.Buffer
	for _, e := range list {
		if _, err := protodelim.MarshalTo(&b, e); err != nil {
			return err
		}
	}
	sum := sha256.Sum256(b.Bytes())
	return durable.Replace(path, b.Bytes(), sum[:])
}
