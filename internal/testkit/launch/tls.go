package launch

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

// TLS has the certificate of the members, and the configuration of clients that trust it.
type TLS struct {
	CertFile, KeyFile string // empty if other flags give the members their certificates
	Client            *tls.Config
	SecretFile        string // from which the members make their certificates, or empty
	Mutual            bool   // members use TLS with each other too, and everybody must show the certificate
}

func (t *TLS) flags() []string {
	if t != nil && t.SecretFile != "" {
		return []string{"--secret-file", t.SecretFile}
	}
	if t == nil || t.CertFile == "" {
		return nil
	}
	flags := []string{"--cert-file", t.CertFile, "--key-file", t.KeyFile}
	if t.Mutual {
		flags = append(flags, "--client-cert-auth", "--trusted-ca-file", t.CertFile,
			"--peer-cert-file", t.CertFile, "--peer-key-file", t.KeyFile,
			"--peer-client-cert-auth", "--peer-trusted-ca-file", t.CertFile)
	}
	return flags
}

// NewTLS writes a self-signed certificate to dir. It is valid for the loopback address, and names the user bench.
func NewTLS(dir string) (*TLS, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "bench"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(30 * 24 * time.Hour),
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:        true, BasicConstraintsValid: true,
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	parsed, err := x509.ParseCertificate(certificate)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AddCert(parsed)
	t := &TLS{CertFile: filepath.Join(dir, "server.crt"), KeyFile: filepath.Join(dir, "server.key")}
	t.Client = &tls.Config{RootCAs: pool, ServerName: "127.0.0.1", MinVersion: tls.VersionTLS12,
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}}}
	return t, errors.Join(writePEM(t.CertFile, "CERTIFICATE", certificate), writePEM(t.KeyFile, "PRIVATE KEY", private))
}

// NewSecret lets a binary of Holdfast write a secret to dir. Its clients have a certificate of the user root.
func NewSecret(s Server, dir string) (*TLS, error) {
	t := &TLS{SecretFile: filepath.Join(dir, "secret"), Mutual: true}
	var own *Network
	if err := own.Run(s.Binary, "secret", "new", t.SecretFile); err != nil {
		return nil, err
	}
	err := own.Run(s.Binary, "certificate", "issue", "root", "--secret-file", t.SecretFile, "--dir", dir)
	if err != nil {
		return nil, err
	}
	certificate, errPair := tls.LoadX509KeyPair(filepath.Join(dir, "root.crt"), filepath.Join(dir, "root.key"))
	authority, errAuthority := os.ReadFile(filepath.Join(dir, "ca.crt"))
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(authority)
	t.Client = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{certificate}}
	return t, errors.Join(errPair, errAuthority)
}

func writePEM(path, kind string, der []byte) error {
	return os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}
