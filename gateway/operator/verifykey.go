package operator

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// MaxKeyBytes is the maximum size of a verification key. It suffices for a circuit with about 300
// public signals.
const MaxKeyBytes = 64 << 10

// errKey rejects a job whose proofs could not be verified with its key.
var errKey = errors.New("the verification key is not usable")

// maxValidKeys is the number of verification keys whose validity is cached. Decoding a key costs as much as all other
// checks of a job together. Content is immutable, so a valid key stays valid.
const maxValidKeys = 1024

// checkVerificationKey rejects a proof whose verification key is missing from the store or invalid,
// because no worker's result could be verified with it. checkSpec has already ensured that a key is
// present exactly if the proof system needs one.
func (cs *contentStore) checkVerificationKey(ctx context.Context, tenant string, p *eventv1.ProofSpec) error {
	ref := p.GetVerificationKey()
	if ref == nil {
		return nil
	}
	const field = "proof.verification_key"
	if err := checkRef(field, ref, MaxKeyBytes); err != nil {
		return err
	}
	// Check ownership first, because all tenants share the cache of valid keys.
	if err := cs.checkOwner(ctx, tenant, ref.Sha256, errBlob); err != nil {
		return fmt.Errorf("%s: %w", field, err)
	}
	if size, ok := cs.validKeys.Get([32]byte(ref.Sha256)); ok && size == ref.Size {
		if cs.generation() > 0 { // A deletion may have erased it.
			return cs.checkContent(ctx, tenant, field, ref, MaxKeyBytes)
		}
		return nil
	}
	if err := cs.checkContent(ctx, tenant, field, ref, MaxKeyBytes); err != nil {
		return err
	}
	content, _, err := cs.blobs.Open(ctx, [32]byte(ref.Sha256))
	if err != nil {
		return fmt.Errorf("%s: %w", field, openError(ref.Sha256, err))
	}
	defer content.Close()
	// Read to the end of the blob, because the store verifies the hash only there.
	key, err := io.ReadAll(io.LimitReader(content, MaxKeyBytes+1))
	if err != nil {
		return fmt.Errorf("%s: %w", field, readError(ref.Sha256, err))
	}
	if err := (proof.Groth16{}).CheckKey(key); err != nil {
		return fmt.Errorf("%w: %w", errKey, err)
	}
	cs.validKeys.Add([32]byte(ref.Sha256), ref.Size)
	return nil
}
