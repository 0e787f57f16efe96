package ownrecord

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
)

// A sealed answer consists of a new P-256 public key, a nonce, and JSON that is encrypted with AES-GCM. These algorithms
// were chosen because browsers provide them; gateway/browser/src/record.ts is the other client.
const (
	sealedTag      = "shardy/sealed-record/v1\x00"
	publicKeyBytes = 65
	paddedBytes    = 1024 // exceeds every record, so that an answer's length reveals nothing
)

// sealedText returns the bytes that a worker signs to have its record encrypted for a key.
func sealedText(recipient *ecdh.PublicKey) []byte {
	return append([]byte(sealedTag), recipient.Bytes()...)
}

func sharedCipher(own *ecdh.PrivateKey, other *ecdh.PublicKey) (cipher.AEAD, error) {
	secret, err := own.ECDH(other)
	if err != nil {
		return nil, err
	}
	key, err := hkdf.Key(sha256.New, secret, nil, sealedTag, sha256.Size)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func seal(recipient *ecdh.PublicKey, text []byte) ([]byte, error) {
	own, err := ecdh.P256().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	aead, err := sharedCipher(own, recipient)
	if err != nil {
		return nil, err
	}
	padded := bytes.Repeat([]byte(" "), max(len(text), paddedBytes))
	copy(padded, text)
	return aead.Seal(own.PublicKey().Bytes(), nil, padded, nil), nil
}

func unseal(own *ecdh.PrivateKey, answer []byte) ([]byte, error) {
	if len(answer) < publicKeyBytes {
		return nil, errors.New("it is too short")
	}
	sender, err := ecdh.P256().NewPublicKey(answer[:publicKeyBytes])
	if err != nil {
		return nil, err
	}
	aead, err := sharedCipher(own, sender)
	if err != nil {
		return nil, err
	}
	return aead.Open(nil, nil, answer[publicKeyBytes:], nil)
}
