package ownrecord

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
	"unicode"
)

func TestFetch(t *testing.T) {
	public, key, _ := ed25519.GenerateKey(nil)
	operator, _, _ := ed25519.GenerateKey(nil)
	_, stranger, _ := ed25519.GenerateKey(nil)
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
	if _, err := Fetch(t.Context(), server.URL, stranger); !errors.Is(err, ErrUnknown) {
		t.Errorf("an unknown worker got %v", err)
	}
}

func findSeven(context.Context, []byte) (Record, error) { return Record{Agreed: 7}, nil }

func ask(h http.Handler, target string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
	return w
}

// The server answers like one of an earlier release, and repeats each request at two other operators.
func TestRepeatedRequestRevealsNothing(t *testing.T) {
	_, key, _ := ed25519.GenerateKey(nil)
	findNone := func(context.Context, []byte) (Record, error) { return Record{}, ErrUnknown }
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		known := ask(Handler(nil, findSeven), r.RequestURI)
		unknown := ask(Handler(nil, findNone), r.RequestURI)
		differ := known.Code != unknown.Code || known.Body.Len() != unknown.Body.Len()
		if differ || strings.Contains(known.Body.String(), "agreed") {
			t.Errorf("the repetitions got %q and %q", known.Body, unknown.Body)
		}
		req, _ := parseRequest(r.URL.Query())
		if time.Since(time.Unix(req.at, 0)) > 24*time.Hour || !ed25519.Verify(req.key, SignedText(req.at), req.signature) {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		fmt.Fprint(w, `{"agreed":3}`)
	}))
	defer server.Close()
	if got, err := Fetch(t.Context(), server.URL, key); got.Agreed != 3 || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestSignatureCoversTheRecipientOrTheOperator(t *testing.T) {
	public, key, _ := ed25519.GenerateKey(nil)
	operator, _, _ := ed25519.GenerateKey(nil)
	own, _ := ecdh.P256().GenerateKey(nil)
	other, _ := ecdh.P256().GenerateKey(nil)
	now := time.Now().Unix()
	for _, c := range []struct {
		query  string
		signed []byte
		want   int
	}{
		{query: fmt.Sprintf("for=%x", other.PublicKey().Bytes()), signed: sealedText(own.PublicKey()), want: http.StatusForbidden},
		{query: "for=04", want: http.StatusBadRequest},
		{query: fmt.Sprint("at=", now), signed: signedFor(operator, now), want: http.StatusOK},
		{query: fmt.Sprint("at=", now), signed: signedFor(public, now), want: http.StatusForbidden},
	} {
		target := fmt.Sprintf("%s?key=%x&signature=%x&%s", Path, public, ed25519.Sign(key, c.signed), c.query)
		if got := ask(Handler(operator, findSeven), target).Code; got != c.want {
			t.Errorf("%s: status %d, want %d", c.query, got, c.want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"state":"\u001b[2J","contribution":{"name":"\n","tag":"\u009b"}}`))
	own, _ := ecdh.P256().GenerateKey(nil)
	f.Add(own.PublicKey().Bytes())
	f.Fuzz(func(t *testing.T, body []byte) {
		if _, err := unseal(own, body); err == nil {
			t.Error("an arbitrary answer was decrypted")
		}
		r, _ := decode(body)
		c := cmp.Or(r.Contribution, new(Contribution))
		if text := r.State + c.Name + c.Tag; strings.ContainsFunc(text, unicode.IsControl) {
			t.Errorf("%q would be printed", text)
		}
	})
}
