package main

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// TestMain lets the test binary act as the worker processes that shardy dev starts, and as the
// command shardy for a script that runs it under that name.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && (os.Args[1] == "worker" || os.Args[1] == "sandbox-child") || filepath.Base(os.Args[0]) == "shardy" {
		main()
	}
	os.Exit(m.Run())
}

// selfSigned writes a self-signed certificate for a host name that is not this machine's.
func selfSigned(t *testing.T) (cert, key string, roots *x509.CertPool) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	form := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"shardy.example"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, form, form, public, private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	cert, key = filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	if err := errors.Join(os.WriteFile(cert, text, 0o600), os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), 0o600)); err != nil {
		t.Fatal(err)
	}
	roots = x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	return cert, key, roots
}

// TestDevWithCertificate checks that dev writes its address file and that its workers connect even
// though the certificate is for another host name.
func TestDevWithCertificate(t *testing.T) {
	if testing.Short() {
		t.Skip("runs processes; not with -short")
	}
	cert, key, roots := selfSigned(t)
	file := filepath.Join(t.TempDir(), "address")
	cmd := devCommand()
	cmd.SetArgs([]string{"--workers", "1", "--listen", "127.0.0.1:0", "--tls-cert", cert, "--tls-key", key, "--address-file", file, "--log-level", "error"})
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- cmd.ExecuteContext(ctx) }()
	wait := func(what string, there func() bool) {
		for !there() {
			select {
			case err := <-ended:
				t.Fatalf("dev exited while the test waited for the %s: %v", what, err)
			case <-time.After(50 * time.Millisecond):
			}
		}
	}
	var address string
	wait("address", func() bool {
		data, err := os.ReadFile(file)
		address = strings.TrimSpace(string(data))
		return err == nil
	})
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "shardy.example"}}}
	workers := operatorv1connect.NewWorkerServiceClient(client, "https://"+address)
	wait("worker", func() bool {
		res, err := workers.ListWorkers(ctx, &operatorv1.ListWorkersRequest{})
		return err == nil && len(res.Workers) == 1
	})
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestDialAddress(t *testing.T) {
	for in, want := range map[string]string{
		"0.0.0.0:7420": "127.0.0.1:7420", "[::]:7420": "127.0.0.1:7420", "127.0.0.1:1": "127.0.0.1:1", "[::1]:2": "[::1]:2", "10.0.0.7:3": "10.0.0.7:3",
	} {
		if got := dialAddress(in); got != want {
			t.Errorf("dialAddress(%s) = %s, want %s", in, got, want)
		}
	}
}
