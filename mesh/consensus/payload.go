package consensus

import (
	"encoding/binary"
	"errors"
)

// ErrPayload reports a proposal payload that is not a valid list of transactions.
var ErrPayload = errors.New("malformed proposal payload")

// encodePayload concatenates transactions, each prefixed with its length as a uvarint. The encoding
// is canonical, so a pulled block has exactly the same payload as the one that was agreed on.
func encodePayload(txs [][]byte) []byte {
	size := 0
	for _, tx := range txs {
		size += len(tx) + binary.MaxVarintLen32
	}
	b := make([]byte, 0, size)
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
