package consensus

import (
	"encoding/binary"
	"errors"
	"slices"
)

// ErrPayload reports a malformed list of transactions, or one that does not fit in a block.
var ErrPayload = errors.New("malformed proposal payload")

// checkLimits returns ErrPayload if the transactions do not fit in a block.
func checkLimits(txs [][]byte) error {
	invalid := func(tx []byte) bool { return len(tx) == 0 || len(tx) > MaxTxBytes }
	if len(txs) > MaxBatchCount || totalBytes(txs) > MaxBatchBytes+MaxBatchCount*binary.MaxVarintLen32 || slices.ContainsFunc(txs, invalid) {
		return ErrPayload
	}
	return nil
}

func totalBytes(txs [][]byte) int {
	size := 0
	for _, tx := range txs {
		size += len(tx)
	}
	return size
}

// encodePayload concatenates transactions, each prefixed with its length as a uvarint.
func encodePayload(txs [][]byte) []byte {
	b := make([]byte, 0, totalBytes(txs)+len(txs)*binary.MaxVarintLen32)
	for _, tx := range txs {
		b = binary.AppendUvarint(b, uint64(len(tx)))
		b = append(b, tx...)
	}
	return b
}

// decodePayload decodes a payload and rejects any non-canonical encoding. The returned transactions
// alias b.
func decodePayload(b []byte) ([][]byte, error) {
	if len(b) > MaxBatchBytes+MaxBatchCount*binary.MaxVarintLen32 {
		return nil, ErrPayload
	}
	var txs [][]byte
	for len(b) > 0 {
		size, n := binary.Uvarint(b)
		if n <= 0 || n > 1 && b[n-1] == 0 || size == 0 || size > MaxTxBytes || size > uint64(len(b)-n) || len(txs) == MaxBatchCount {
			return nil, ErrPayload
		}
		end := n + int(size)
		txs = append(txs, b[n:end:end])
		b = b[end:]
	}
	return txs, nil
}
