package tlsconf

import (
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Trust names the authorities by which a client trusts members. If it is empty, they are the operating system's.
type Trust struct {
	CAFile     string
	SecretFile string // the client is also root, unless it has a certificate
	PEM        []byte // certificates that are in no file of their own
}

// Cacert returns t as a value for SecureConfig.Cacert, which NewClientConfig and Dial understand. A zero byte
// separates the parts, because neither a path nor PEM contains one.
func (t Trust) Cacert() string {
	return strings.TrimRight(t.CAFile+"\x00"+t.SecretFile+"\x00"+string(t.PEM), "\x00")
}

// WithSecret is Trust.Cacert for a CA file and a secret file. Both may be empty.
func WithSecret(cacert, secretFile string) string {
	return Trust{CAFile: cacert, SecretFile: secretFile}.Cacert()
}

// TrustOf is the inverse of Trust.Cacert.
func TrustOf(cacert string) Trust {
	caFile, rest, _ := strings.Cut(cacert, "\x00")
	secretFile, text, _ := strings.Cut(rest, "\x00")
	return Trust{CAFile: caFile, SecretFile: secretFile, PEM: []byte(text)}
}

// Authorities returns all certificates that t trusts as PEM, for another client.
func (t Trust) Authorities() ([]byte, error) {
	all := slices.Clone(t.PEM)
	if t.CAFile != "" {
		content, err := (&watchedFile{fs: vfs.Default, path: t.CAFile}).load()
		if err == nil {
			content, err = OnlyCertificates(content)
		}
		if err != nil {
			return nil, fmt.Errorf("the CA file %s: %w", t.CAFile, err)
		}
		all = append(all, content...)
	}
	if t.SecretFile != "" {
		secrets, err := ReadSecrets(t.SecretFile)
		if err != nil {
			return nil, err
		}
		all = append(all, secrets.Authorities()...)
	}
	return all, nil
}

// OnlyCertificates returns the certificates in the content of a CA file as PEM. It leaves out everything else, such as
// a private key. There must be at least one.
func OnlyCertificates(content []byte) (text []byte, err error) {
	certificates, _, err := readCertificates(content)
	for _, c := range certificates {
		text = append(text, encode("CERTIFICATE", c.Raw)...)
	}
	return text, err
}
