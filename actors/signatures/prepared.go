package signatures

import (
	"crypto/ed25519"
	"crypto/sha512"

	"github.com/oasisprotocol/curve25519-voi/curve"
	"github.com/oasisprotocol/curve25519-voi/curve/scalar"
)

// Prepared is a public key with a precomputed table of its multiples (40 KB), which avoids all
// point doublings during verification. It is safe for concurrent use.
type Prepared struct {
	key       [ed25519.PublicKeySize]byte
	multiples *curve.EdwardsBasepointTable // nil if the key is not a curve point
}

// Prepare precomputes the table for a key. It takes as long as a few verifications.
func Prepare(key [ed25519.PublicKeySize]byte) *Prepared {
	p := &Prepared{key: key}
	if point, err := curve.NewEdwardsPoint().SetCompressedY((*curve.CompressedEdwardsY)(&key)); err == nil {
		p.multiples = curve.NewEdwardsBasepointTable(point)
	}
	return p
}

// Verify returns the same result as the package-level [Verify]. A signature is valid if [S]B - [k]A
// encodes to R (RFC 8032, section 5.1.7, without the cofactor).
func (p *Prepared) Verify(text, signature []byte) bool {
	if p.multiples == nil || len(signature) != ed25519.SignatureSize {
		return false
	}
	r := signature[:32]
	var s, k scalar.Scalar
	if _, err := s.SetCanonicalBytes(signature[32:]); err != nil {
		return false
	}
	sum := sha512.Sum512(append(append(append(make([]byte, 0, 256), r...), p.key[:]...), text...))
	if _, err := k.SetBytesModOrderWide(sum[:]); err != nil {
		return false
	}
	var sB, kA curve.EdwardsPoint
	var encoded curve.CompressedEdwardsY
	encoded.SetEdwardsPoint(sB.Sub(sB.MulBasepoint(curve.ED25519_BASEPOINT_TABLE, &s), kA.MulBasepoint(p.multiples, &k)))
	return encoded == curve.CompressedEdwardsY(r)
}
