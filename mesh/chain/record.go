package chain

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// MaxBlockBytes is the maximum size of an encoded CertifiedBlock, including the transactions, their
// framing, the header and the certificate.
const MaxBlockBytes = ledger.MaxBlockBytes + 8*ledger.MaxBlockTransactions + light.MaxHeaderBytes + light.MaxCertificateBytes + 64

// A record consists of a 24-byte big-endian header and a body. The header's fields, by offset, are:
//
//	0  length of the body
//	4  CRC-32C of the rest of the record, including the body
//	8  height of the block
//	16 height up to which all blocks were synced when this record was written
//
// The body is the encoded CertifiedBlock followed by the receipts, each prefixed with its length as
// a uvarint.
const (
	recordHeaderSize = 24
	// maxBody is the maximum size of a body. It allows 1 KiB per receipt, which holds a code and a
	// one-line detail.
	maxBody = MaxBlockBytes + 1<<10*ledger.MaxBlockTransactions
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errTorn is returned for a record that is incomplete or fails its checksum.
var errTorn = errors.New("record is incomplete or corrupt")

// appendRecord appends the record for a block and its encoded receipts to b.
func appendRecord(b []byte, height, synced uint64, block *ledgerv1.CertifiedBlock, receipts [][]byte) ([]byte, error) {
	encoded, err := proto.Marshal(block)
	if err != nil {
		return nil, fmt.Errorf("encode block %d: %w", height, err)
	}
	at := len(b)
	b = append(b, make([]byte, recordHeaderSize)...)
	b = appendLengthPrefixed(b, encoded)
	for _, r := range receipts {
		b = appendLengthPrefixed(b, r)
	}
	if n := len(b) - at - recordHeaderSize; n > maxBody {
		return nil, fmt.Errorf("block %d: record of %d bytes, limit %d", height, n, maxBody)
	}
	writeRecordHeader(b[at:], height, synced)
	return b, nil
}

// writeRecordHeader fills in the header of r, whose body is already in place.
func writeRecordHeader(r []byte, height, synced uint64) {
	binary.BigEndian.PutUint32(r, uint32(len(r)-recordHeaderSize))
	binary.BigEndian.PutUint64(r[8:], height)
	binary.BigEndian.PutUint64(r[16:], synced)
	binary.BigEndian.PutUint32(r[4:], crc32.Checksum(r[8:], castagnoli))
}

func appendLengthPrefixed(b, p []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(p))), p...)
}

// record is an intact record. Its body aliases the buffer that it was read from.
type record struct {
	height, synced uint64
	size           int // in bytes, including the header
	body           []byte
}

// cutRecord returns the record at the front of b, or errTorn if there is no intact one.
func cutRecord(b []byte) (record, error) {
	if len(b) < recordHeaderSize {
		return record{}, errTorn
	}
	length := int64(binary.BigEndian.Uint32(b))
	if length > maxBody || length > int64(len(b)-recordHeaderSize) {
		return record{}, errTorn
	}
	end := recordHeaderSize + int(length)
	if crc32.Checksum(b[8:end], castagnoli) != binary.BigEndian.Uint32(b[4:]) {
		return record{}, errTorn
	}
	return record{
		height: binary.BigEndian.Uint64(b[8:]), synced: binary.BigEndian.Uint64(b[16:]), size: end, body: b[recordHeaderSize:end],
	}, nil
}

// decode decodes the block and its receipts.
func (r record) decode() (*ledgerv1.CertifiedBlock, []*ledgerv1.Receipt, error) {
	encoded, rest, ok := cutLengthPrefixed(r.body)
	block := new(ledgerv1.CertifiedBlock)
	if !ok || proto.Unmarshal(encoded, block) != nil || block.Block == nil {
		return nil, nil, fmt.Errorf("%w: block %d cannot be read", ErrDamaged, r.height)
	}
	receipts := make([]*ledgerv1.Receipt, 0, len(block.Block.Transactions))
	for len(rest) > 0 {
		encoded, rest, ok = cutLengthPrefixed(rest)
		receipt := new(ledgerv1.Receipt)
		if !ok || proto.Unmarshal(encoded, receipt) != nil {
			return nil, nil, fmt.Errorf("%w: receipts of block %d cannot be read", ErrDamaged, r.height)
		}
		receipts = append(receipts, receipt)
	}
	if len(receipts) != len(block.Block.Transactions) {
		return nil, nil, fmt.Errorf("%w: block %d has %d transactions and %d receipts", ErrDamaged, r.height, len(block.Block.Transactions), len(receipts))
	}
	return block, receipts, nil
}

func cutLengthPrefixed(b []byte) (p, rest []byte, ok bool) {
	n, k := binary.Uvarint(b)
	if k <= 0 || n > uint64(len(b)-k) {
		return nil, nil, false
	}
	return b[k : k+int(n)], b[k+int(n):], true
}
