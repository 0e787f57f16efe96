package ownrecord

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode"
)

func TestFetch(t *testing.T) {
	public, key, _ := ed25519.GenerateKey(nil)
	operator, _, _ := ed25519.GenerateKey(nil)
	otherOperator, stranger, _ := ed25519.GenerateKey(nil)
	want := Record{Agreed: 7, State: "connected"}
	server := httptest.NewServer(Handler(operator, func(_ context.Context, key []byte) (Record, error) {
		if !bytes.Equal(key, public) {
			return Record{}, ErrUnknown
		}
		return want, nil
	}))
	defer server.Close()
	if got, err := Fetch(t.Context(), server.URL, key); got != want || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
	via := server.Client().Transport
	if got, err := FetchVia(t.Context(), via, server.URL, operator, key); got != want || err != nil {
		t.Errorf("a request for this operator got %+v, %v", got, err)
	}
	if _, err := FetchVia(t.Context(), via, server.URL, otherOperator, key); err == nil {
		t.Error("a request for another operator was answered")
	}
	if _, err := Fetch(t.Context(), server.URL, stranger); !errors.Is(err, ErrUnknown) {
		t.Errorf("an unknown worker got %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"state":"\u001b[2J","contribution":{"name":"\n","tag":"\u009b"}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		r, _ := decode(body)
		c := cmp.Or(r.Contribution, new(Contribution))
		if text := r.State + c.Name + c.Tag; strings.ContainsFunc(text, unicode.IsControl) {
			t.Errorf("%q would be printed", text)
		}
	})
}
