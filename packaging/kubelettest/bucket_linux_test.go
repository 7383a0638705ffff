package kubelettest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"
)

// startBucket starts an S3 server with the bucket "backups" on the node, and writes the files that the manual's commands need.
func (s *site) startBucket() {
	s.t.Helper()
	const address = nodeAddress + ":9000"
	own := newAuthority(s.t)
	certificate, key := own.issue(s.t, nodeAddress)
	s.write(map[string]string{"bucket.crt": certificate, "bucket.key": key, "bucket-ca.crt": own.certificate, "bucket.env": `AWS_REGION=us-east-1
AWS_ENDPOINT_URL=https://` + address + `
AWS_ACCESS_KEY_ID=test
AWS_SECRET_ACCESS_KEY=test-secret
AWS_EC2_METADATA_DISABLED=true
`})
	if err := os.MkdirAll(s.dir+"/s3/backups", 0o755); err != nil {
		s.t.Fatal(err)
	}
	server := exec.Command("versitygw", "--access=test", "--secret=test-secret", "--port="+address,
		"--cert="+s.dir+"/bucket.crt", "--key="+s.dir+"/bucket.key", "posix", s.dir+"/s3")
	server.Stderr = s.t.Output()
	if err := server.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
}

// authority is a user's own certificate authority.
type authority struct {
	certificate string
	parsed      *x509.Certificate
	key         *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) authority {
	t.Helper()
	return authority{}.sign(t, &x509.Certificate{Subject: pkix.Name{CommonName: "own"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
}

// issue returns a certificate for servers and clients, and its key, as PEM.
func (a authority) issue(t *testing.T, hosts ...string) (certificate, key string) {
	t.Helper()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: hosts[0]}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	for _, host := range hosts {
		if address := net.ParseIP(host); address != nil {
			template.IPAddresses = append(template.IPAddresses, address)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	signed := a.sign(t, template)
	der, err := x509.MarshalECPrivateKey(signed.key)
	if err != nil {
		t.Fatal(err)
	}
	return signed.certificate, string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}))
}

// sign makes a key and its certificate. An empty authority lets the new key sign.
func (a authority) sign(t *testing.T, template *x509.Certificate) authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if a.key == nil {
		a = authority{parsed: template, key: key}
	}
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, a.parsed, key.Public(), a.key)
	if err != nil {
		t.Fatal(err)
	}
	return authority{string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), template, key}
}
