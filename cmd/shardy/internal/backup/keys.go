package backup

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"regexp"

	"filippo.io/age"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// A destination has one of these files.
const (
	plainKeysFile     = "keys"
	encryptedKeysFile = "keys.age"
	maxKeysBytes      = 64 << 10
)

// keys are a deployment's secret keys, by the name of their file in a data directory.
type keys map[string][]byte

var keyName = regexp.MustCompile(`^[a-z]+\.key$`)

func (k keys) validate() error {
	for name, key := range k {
		if !keyName.MatchString(name) || len(key) != ed25519.SeedSize {
			return fmt.Errorf("%.40q is not a key", name)
		}
	}
	if k[identity.ServerKey] == nil {
		return fmt.Errorf("%s is missing", identity.ServerKey)
	}
	return nil
}

// fingerprint identifies the keys without revealing them.
func (k keys) fingerprint() string { return digest(encodeDocument(k)) }

func (k keys) server() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(k[identity.ServerKey]) }

func (k keys) public() ed25519.PublicKey { return k.server().Public().(ed25519.PublicKey) }

// ReadPassphrase returns the line in a passphrase file, or "" if the name is empty.
func ReadPassphrase(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	data, err := written.File(file, 4096)
	if err != nil {
		return "", err
	}
	passphrase := written.Line(data)
	if passphrase == "" {
		return "", refuse("%s must have one line, with the passphrase", file)
	}
	return passphrase, nil
}

// scryptWork is the base-2 logarithm of the cost of a passphrase. This is age's default, which takes about a
// second and 256 MiB. Tests lower it.
var scryptWork = 18

// encrypted reports whether the destination's keys have a passphrase.
func (a *archive) encrypted(ctx context.Context) (bool, error) {
	_, err := a.Read(ctx, encryptedKeysFile, maxKeysBytes)
	if errors.Is(err, blobs.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

func (a *archive) needsPassphrase() error {
	return refuse("the keys in %s are encrypted. Give the file with their passphrase", a.name)
}

// writeKeys makes sure that the destination has the keys under the given passphrase, and under no other. It returns the
// SHA-256 of the encrypted file, or "", and whether that has replaced one that the passphrase did not open.
func (a *archive) writeKeys(ctx context.Context, k keys, passphrase string) (sum string, replaced bool, _ error) {
	plain := encodeDocument(k)
	if passphrase == "" {
		return "", false, a.Write(ctx, plainKeysFile, plain)
	}
	sealed, err := a.Read(ctx, encryptedKeysFile, maxKeysBytes)
	exists := err == nil
	if !exists && !errors.Is(err, blobs.ErrNotFound) {
		return "", false, err
	}
	if opened, err := a.decrypt(sealed, passphrase); err == nil && bytes.Equal(opened, plain) {
		return digest(sealed), false, a.removePlainKeys(ctx)
	}
	sealed, err = encrypt(plain, passphrase)
	if err != nil {
		return "", false, err
	}
	if err := a.Write(ctx, encryptedKeysFile, sealed); err != nil {
		return "", false, err
	}
	return digest(sealed), exists, a.removePlainKeys(ctx)
}

func encrypt(plain []byte, passphrase string) ([]byte, error) {
	recipient, err := age.NewScryptRecipient(passphrase)
	if err != nil {
		return nil, err
	}
	recipient.SetWorkFactor(scryptWork)
	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, recipient)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(plain)
	err = errors.Join(err, w.Close())
	return sealed.Bytes(), err
}

func (a *archive) removePlainKeys(ctx context.Context) error {
	for name, err := range a.List(ctx, "."+plainKeysFile+"-") { // Interrupted writes have left them.
		if err == nil {
			err = a.Delete(ctx, name)
		}
		if err != nil {
			return err
		}
	}
	return a.Delete(ctx, plainKeysFile)
}

func (a *archive) readKeys(ctx context.Context, passphrase string) (keys, error) {
	encrypted, err := a.encrypted(ctx)
	if err != nil {
		return nil, err
	}
	name := plainKeysFile
	if encrypted {
		name = encryptedKeysFile
	}
	data, err := a.readFile(ctx, name, maxKeysBytes)
	if err == nil && encrypted {
		data, err = a.decrypt(data, passphrase)
	}
	if err != nil {
		return nil, err
	}
	var k keys
	if err := parseDocument(data, &k); err != nil {
		return nil, damaged(name, err)
	}
	if err := k.validate(); err != nil {
		return nil, damaged(name, err)
	}
	return k, nil
}

func (a *archive) decrypt(data []byte, passphrase string) ([]byte, error) {
	if passphrase == "" {
		return nil, a.needsPassphrase()
	}
	id, err := age.NewScryptIdentity(passphrase)
	if err != nil {
		return nil, err
	}
	r, err := age.Decrypt(bytes.NewReader(data), id)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, refuse("the passphrase does not decrypt the keys in %s. Give the one of the latest backup", a.name)
	}
	if err == nil {
		data, err = io.ReadAll(r)
	}
	if err != nil {
		return nil, damaged(encryptedKeysFile, err)
	}
	return data, nil
}
