package signatures

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha512"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/oasisprotocol/curve25519-voi/curve"
	"github.com/oasisprotocol/curve25519-voi/curve/scalar"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// groupOrder is the order of the prime-order subgroup, little-endian.
var groupOrder = unhex("edd3f55c1a631258d69cf7a2def9de1400000000000000000000000000000010")

// smallOrderPoints holds all encodings of points of small order, including non-canonical ones.
// Implementations disagree on them.
var smallOrderPoints = [][]byte{
	unhex("0100000000000000000000000000000000000000000000000000000000000000"),
	unhex("0100000000000000000000000000000000000000000000000000000000000080"),
	unhex("ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f"),
	unhex("ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff"),
	unhex("0000000000000000000000000000000000000000000000000000000000000000"),
	unhex("0000000000000000000000000000000000000000000000000000000000000080"),
	unhex("c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a"),
	unhex("c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac03fa"),
	unhex("26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05"),
	unhex("26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc85"),
	unhex("eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f"),
	unhex("eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff"),
	unhex("edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f"),
	unhex("edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff"),
}

func unhex(s string) []byte {
	b, err := hex.DecodeString(s)
	if err != nil {
		panic(err)
	}
	return b
}

// verifyAllWays checks that Verify and Prepared.Verify agree with the standard library, and returns
// the result.
func verifyAllWays(t *testing.T, key, text, signature []byte) bool {
	t.Helper()
	want := ed25519.Verify(key, text, signature)
	if got := Verify(key, text, signature); got != want {
		t.Errorf("key %x, text %x, signature %x: Verify = %v, but the standard library returns %v", key, text, signature, got, want)
	}
	if got := Prepare([32]byte(key)).Verify(text, signature); got != want {
		t.Errorf("prepared key %x, text %x, signature %x: %v", key, text, signature, got)
	}
	return want
}

func TestSmallOrdersAsInTheStandardLibrary(t *testing.T) {
	valid, all := 0, 0
	for _, key := range smallOrderPoints {
		for _, r := range smallOrderPoints {
			for text := range soaktest.Size[uint32](1, 8, 8) {
				for _, s := range [][]byte{make([]byte, 32), groupOrder} {
					all++
					if verifyAllWays(t, key, binary.BigEndian.AppendUint32(nil, text), slices.Concat(r, s)) {
						valid++
					}
				}
			}
		}
	}
	if valid == 0 || valid == all {
		t.Errorf("%d of %d signatures are valid, want both valid and invalid ones", valid, all)
	}
}

func TestChangedSignaturesAsInTheStandardLibrary(t *testing.T) {
	soaktest.SkipShort(t)
	rng := rand.New(rand.NewPCG(1, 2))
	seed, text := make([]byte, ed25519.SeedSize), make([]byte, 100)
	for i := range 300 {
		binary.LittleEndian.PutUint64(seed, rng.Uint64())
		binary.LittleEndian.PutUint64(text, rng.Uint64())
		private := ed25519.NewKeyFromSeed(seed)
		key := bytes.Clone(private.Public().(ed25519.PublicKey))
		signature := ed25519.Sign(private, text)
		if !bytes.Equal(Sign(private, text), signature) {
			t.Fatal("Sign differs from the standard library")
		}
		if !verifyAllWays(t, key, text, signature) {
			t.Fatal("a valid signature was refused")
		}
		target := [][]byte{key, text, signature}[i%3]
		target[rng.IntN(len(target))] ^= 1 << rng.IntN(8)
		verifyAllWays(t, key, text, signature)
	}
	private := ed25519.NewKeyFromSeed(seed)
	key, signature := private.Public().(ed25519.PublicKey), ed25519.Sign(private, text)
	carry := 0
	for i := range groupOrder { // Add the group order to S.
		carry += int(signature[32+i]) + int(groupOrder[i])
		signature[32+i], carry = byte(carry), carry>>8
	}
	if verifyAllWays(t, key, text, signature) {
		t.Error("a signature with a non-canonical S was accepted")
	}
	for _, bad := range [][2][]byte{{key[:31], signature}, {key, signature[:63]}, {nil, nil}} {
		if Verify(bad[0], text, bad[1]) {
			t.Error("a truncated key or signature was accepted")
		}
	}
}

func FuzzVerify(f *testing.F) {
	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	f.Add([]byte(private.Public().(ed25519.PublicKey)), []byte("text"), ed25519.Sign(private, []byte("text")))
	for _, p := range smallOrderPoints {
		f.Add(p, []byte("text"), slices.Concat(p, make([]byte, 32)))
	}
	f.Fuzz(func(t *testing.T, key, text, signature []byte) {
		if len(key) == ed25519.PublicKeySize {
			verifyAllWays(t, key, text, signature)
		}
	})
}

// TestMixedOrdersAsInTheStandardLibrary uses keys that have a component of small order. Cofactored
// verification accepts all of these signatures, but the standard library accepts only some.
func TestMixedOrdersAsInTheStandardLibrary(t *testing.T) {
	valid, all := 0, 0
	for _, encoded := range smallOrderPoints {
		var point curve.EdwardsPoint
		if _, err := point.SetCompressedY((*curve.CompressedEdwardsY)(encoded)); err != nil {
			t.Fatal(err)
		}
		key := curve.NewCompressedEdwardsY().SetEdwardsPoint(point.Add(&point, curve.ED25519_BASEPOINT_POINT))[:]
		for i := range byte(16) { // The secret scalar and the nonce are both 1.
			r, text, s := curve.ED25519_BASEPOINT_COMPRESSED[:], []byte{i}, make([]byte, 32)
			sum := sha512.Sum512(slices.Concat(r, key, text))
			k, err := scalar.NewFromBytesModOrderWide(sum[:])
			if err != nil || k.Add(k, scalar.One()).ToBytes(s) != nil {
				t.Fatal(err)
			}
			if all++; verifyAllWays(t, key, text, slices.Concat(r, s)) {
				valid++
			}
		}
	}
	if valid == 0 || valid == all {
		t.Errorf("%d of %d signatures are valid, want both valid and invalid ones", valid, all)
	}
}

func BenchmarkSignatures(b *testing.B) {
	private, text := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), make([]byte, 160)
	key, signature := private[32:], Sign(private, text)
	prepared := Prepare([32]byte(key))
	for name, f := range map[string]func(){
		"sign":            func() { Sign(private, text) },
		"sign standard":   func() { ed25519.Sign(private, text) },
		"prepare":         func() { Prepare([32]byte(key)) },
		"verify":          func() { Verify(key, text, signature) },
		"verify prepared": func() { prepared.Verify(text, signature) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				f()
			}
		})
	}
}
