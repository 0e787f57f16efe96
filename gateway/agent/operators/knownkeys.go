package operators

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

const (
	maxKnownKeys     = 256
	maxKnownKeyBytes = 1 << 20
)

// KnownKeys is the path of a file with the keys that named operators have presented. Each line has a key in hex and
// the operator's addresses, and the oldest comes first. If the path is empty, nothing is remembered.
type KnownKeys string

func (k KnownKeys) read() ([]*Operator, error) {
	if k == "" {
		return nil, nil
	}
	data, err := written.File(string(k), maxKnownKeyBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("read the operators' keys: %w", err)
	}
	known, err := parseKnownKeys(string(data))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", k, err)
	}
	return known, nil
}

func parseKnownKeys(text string) (known []*Operator, _ error) {
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		key, err := hex.DecodeString(fields[0])
		if err != nil || len(key) != ed25519.PublicKeySize || len(fields) == 1 {
			return nil, fmt.Errorf("line %d: want 64 hexadecimal digits and an address; correct or delete the line", i+1)
		}
		known = append(known, &Operator{Key: key, Servers: fields[1:]})
	}
	return known, nil
}

func formatKnownKeys(known []*Operator) (text []byte) {
	for _, o := range known {
		text = fmt.Appendf(text, "%x %s\n", []byte(o.Key), strings.Join(o.Servers, " "))
	}
	return text
}

// remember makes key that of the operator with the addresses.
func (k KnownKeys) remember(servers []string, key ed25519.PublicKey) error {
	known, err := k.read()
	entry := &Operator{Servers: servers, Key: key}
	if err != nil || k == "" || slices.ContainsFunc(known, entry.equal) {
		return err
	}
	known = append(slices.DeleteFunc(known, (&Operator{Servers: servers}).Same), entry)
	return durable.Replace(string(k), formatKnownKeys(known[max(len(known)-maxKnownKeys, 0):]))
}

// Forget removes the key of the operator with the address.
func (k KnownKeys) Forget(address string) error {
	known, err := k.read()
	kept := slices.DeleteFunc(known, (&Operator{Servers: []string{address}}).Same)
	if len(kept) == len(known) {
		return err
	}
	return durable.Replace(string(k), formatKnownKeys(kept))
}
