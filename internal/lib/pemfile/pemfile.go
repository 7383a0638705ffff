// Package pemfile reads files of certificates, keys and revocation lists. Unlike encoding/pem, it never skips a block.
//
// Invariants:
//
//	P1  Every block of a file is returned, or the error says which one cannot be read, and why. A block is never
//	    skipped because it is malformed.
//	P2  It accepts a byte-order mark, UTF-16, the line ends of any system, blanks around a line, text around the
//	    blocks, and two blocks without a line end between them. It also accepts raw DER.
//	P3  No error holds the content of a block: it may be a secret.
//
// Use:
//
//	blocks, err := pemfile.Read(content, pemfile.Certificate)
//	for _, b := range blocks.Of(pemfile.Certificate) { … }
package pemfile

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/lib/charset"
)

// Kind is what a block holds.
type Kind string

// The kinds that callers can request.
const (
	Certificate    Kind = "certificate"
	RevocationList Kind = "revocation list"
	PrivateKey     Kind = "private key"
	PublicKey      Kind = "public key"

	other Kind = "" // allowed in a file, but never requested
)

// Block is one block of a file.
type Block struct {
	// Kind is what the label says.
	Kind Kind
	// DER is the content.
	DER []byte
	// Line is where the block begins, from 1; 0 if the file is DER.
	Line int

	label     string
	encrypted bool
}

// PEM returns the block in canonical PEM encoding.
func (b Block) PEM() []byte { return pem.EncodeToMemory(&pem.Block{Type: b.label, Bytes: b.DER}) }

// At adds the block's kind and line to err.
func (b Block) At(err error) error {
	if b.Line == 0 {
		return fmt.Errorf("it is not PEM, and cannot be read as a %s in DER: %w", b.Kind, err)
	}
	return fmt.Errorf("the %s at line %d cannot be read: %w", b.Kind, b.Line, err)
}

// Blocks are those of one file, in their order.
type Blocks []Block

// Of returns the blocks of one kind.
func (b Blocks) Of(k Kind) Blocks {
	return slices.DeleteFunc(slices.Clone(b), func(one Block) bool { return one.Kind != k })
}

// Read returns all blocks of a file, which must have at least one of the kind wanted. DER content is one block
// of that kind. The error does not name the file.
func Read(content []byte, wanted Kind) (Blocks, error) {
	const sequence = 0x30 // with which certificates, keys and revocation lists begin in DER
	if len(content) > 0 && content[0] == sequence && !bytes.Contains(content, []byte(beginMarker)) && !bytes.Contains(content, []byte(beginMarkerUTF16)) {
		return Blocks{{Kind: wanted, DER: content, label: labels[wanted]}}, nil
	}
	text, err := decode(content)
	if err != nil {
		return nil, err
	}
	blocks, err := scan(text)
	if err != nil {
		return nil, err
	}
	found := blocks.Of(wanted)
	if len(found) == 0 {
		return nil, fmt.Errorf("it holds no %s: there is no %q", wanted, beginMarker+labels[wanted]+dashes)
	}
	for _, b := range found {
		if b.encrypted {
			return nil, b.At(errors.New("it is encrypted, and Holdfast does not prompt for passwords; store it without one (openssl pkey -in FILE -out NEW)"))
		}
	}
	return blocks, nil
}

// beginMarkerUTF16 is the beginning of a block in UTF-16, of either byte order.
const beginMarkerUTF16 = "-\x00-\x00-\x00-\x00-\x00B\x00E\x00G\x00I\x00N\x00"

// decode returns content as UTF-8 text with the line ends of Unix. UTF-16 is recognised by a BEGIN line in that
// encoding, even without a byte-order mark.
func decode(content []byte) ([]byte, error) {
	if at := bytes.Index(content, []byte(beginMarkerUTF16)); at >= 0 {
		if bytes.Contains(content, []byte(beginMarker)) {
			return nil, errors.New("one part of it is UTF-16 and another is not, as when files are joined; save it again as UTF-8")
		}
		if content[0] < 0xFE { // there is no byte-order mark, so the place of the first dash tells the order
			content = append([][]byte{{0xFF, 0xFE}, {0xFE, 0xFF}}[at%2], content...)
		}
	}
	text, err := charset.Decode(content)
	if err != nil || bytes.IndexByte(text, '\r') < 0 {
		return text, err
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(text, []byte("\r"), []byte("\n")), nil
}

// labels are those of RFC 7468.
var labels = map[Kind]string{Certificate: "CERTIFICATE", RevocationList: "X509 CRL", PrivateKey: "PRIVATE KEY", PublicKey: "PUBLIC KEY"}

// kindOf returns the kind of a label, and the label that the standard library expects for it.
func kindOf(label string) (k Kind, library string, err error) {
	switch {
	case label == "CERTIFICATE", label == "X509 CERTIFICATE", label == "X.509 CERTIFICATE":
		return Certificate, labels[Certificate], nil
	case label == "X509 CRL", label == "CRL":
		return RevocationList, labels[RevocationList], nil
	case strings.HasSuffix(label, "PRIVATE KEY"):
		return PrivateKey, label, nil
	case strings.HasSuffix(label, "PUBLIC KEY"):
		return PublicKey, label, nil
	case strings.HasSuffix(label, " PARAMETERS"), strings.HasSuffix(label, "CERTIFICATE REQUEST"):
		return other, label, nil
	case label == "TRUSTED CERTIFICATE":
		return other, "", errors.New("it is in an OpenSSL-specific format; convert it (openssl x509 -in FILE -out NEW)")
	case label == "PKCS7", label == "CMS":
		return other, "", errors.New("it is a container; extract its certificates (openssl pkcs7 -print_certs -in FILE -out NEW)")
	}
	return other, "", errors.New("that block type is unknown; correct it, or remove the block")
}
