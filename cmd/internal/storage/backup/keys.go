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

// sealedKeys describes the encrypted keys that a run has found in its destination.
type sealedKeys struct {
	sum   string // the SHA-256 of the file, or "" if there is none
	plain []byte // nil unless the run's passphrase opens the file
}

// checkPassphrase refuses a passphrase other than that of the destination's keys, unless the run is meant to change it.
// All backups share those keys, so one mistyped passphrase would lock all of them. Decryption is slow, and is skipped
// if the file is still the known one.
func (a *archive) checkPassphrase(ctx context.Context, cfg Config, known sealedKeys) (sealedKeys, error) {
	sealed, err := a.Read(ctx, encryptedKeysFile, maxKeysBytes)
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return sealedKeys{}, nil
	case err != nil || digest(sealed) == known.sum:
		return known, err
	case cfg.Passphrase == "":
		return known, a.needsPassphrase()
	}
	plain, err := a.decrypt(sealed, cfg.Passphrase)
	if errors.Is(err, ErrRefused) && !cfg.ChangePassphrase { // After any other error, no passphrase opens the file.
		return known, fmt.Errorf("%w. To change it for all backups, or if %s is damaged, run `shardy backup` once with "+
			"--change-passphrase", err, encryptedKeysFile)
	}
	return sealedKeys{sum: digest(sealed), plain: plain}, nil
}

// writeKeys makes sure that the destination has the keys under the run's passphrase, and under no other. It returns the
// SHA-256 of the encrypted file, or "", and whether that has replaced one that the passphrase did not open.
func (r *run) writeKeys(ctx context.Context, k keys) (sum string, replaced bool, _ error) {
	a := r.archive
	plain := encodeDocument(k)
	found, err := a.checkPassphrase(ctx, r.Config, r.sealed) // Another run may have written the keys meanwhile.
	switch {
	case err != nil:
		return "", false, err
	case r.Passphrase == "":
		return "", false, a.Write(ctx, plainKeysFile, plain)
	case bytes.Equal(found.plain, plain):
		return found.sum, false, a.removePlainKeys(ctx)
	}
	sealed, err := encrypt(plain, r.Passphrase)
	if err != nil {
		return "", false, err
	}
	if err := a.Write(ctx, encryptedKeysFile, sealed); err != nil {
		return "", false, err
	}
	return digest(sealed), found.sum != "", a.removePlainKeys(ctx)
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
