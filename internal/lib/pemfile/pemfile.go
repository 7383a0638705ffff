// Package pemfile reads files of certificates, keys and revocation lists, in PEM or DER.
//
// Invariants:
//
//	P1  Every block of a file is returned, or the file is refused. So a damaged revocation list never vanishes.
//	P2  No error holds the content of a block: it may be a secret.
//
// Use:
//
//	blocks, err := pemfile.Read(content, pemfile.Certificate)
//	for _, b := range blocks.Of(pemfile.Certificate) { … }
package pemfile

import (
	"bytes"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/lib/lazy"
)

// Kind is what a block holds: the end of its label.
type Kind string

// The kinds that callers can request.
const (
	Certificate    Kind = "CERTIFICATE"
	RevocationList Kind = "X509 CRL"
	PrivateKey     Kind = "PRIVATE KEY"
	PublicKey      Kind = "PUBLIC KEY"
)

// String returns the kind's name for messages.
func (k Kind) String() string {
	if k == RevocationList {
		return "revocation list"
	}
	return strings.ToLower(string(k))
}

// allowed are the kinds that a file may hold. Any other label may be a mistyped one (P1).
var allowed = []Kind{Certificate, RevocationList, PrivateKey, PublicKey, "PARAMETERS", "CERTIFICATE REQUEST"}

// Block is one block of a file.
type Block struct {
	pem.Block

	number int // from 1; 0 if the file is DER
}

func (b Block) is(k Kind) bool { return strings.HasSuffix(b.Type, string(k)) }

// PEM returns the block in canonical PEM encoding.
func (b Block) PEM() []byte { return pem.EncodeToMemory(&b.Block) }

// At adds the block's label and place to err.
func (b Block) At(err error) error {
	if b.number == 0 {
		return fmt.Errorf("it is not PEM, and cannot be read as %s in DER: %w", b.Type, err)
	}
	return fmt.Errorf("its block %d (%.32s) cannot be read: %w", b.number, b.Type, err)
}

// Blocks are those of one file, in their order.
type Blocks []Block

// Of returns the blocks of one kind.
func (b Blocks) Of(k Kind) Blocks {
	return slices.DeleteFunc(slices.Clone(b), func(one Block) bool { return !one.is(k) })
}

// Read returns all blocks of a file, which must have at least one of the kind wanted. DER content is one block
// of that kind. The error does not name the file.
func Read(content []byte, wanted Kind) (Blocks, error) {
	if rest, err := asn1.Unmarshal(content, new([]asn1.RawValue)); err == nil && len(bytes.TrimSpace(rest)) == 0 {
		return Blocks{{Block: pem.Block{Type: string(wanted), Bytes: content}}}, nil
	}
	blocks, err := decode(plainLines(content))
	if err != nil {
		return nil, err
	}
	found := blocks.Of(wanted)
	if len(found) == 0 {
		return nil, fmt.Errorf(`it holds no %s: there is no "-----BEGIN %s-----"`, wanted, string(wanted))
	}
	for _, b := range found {
		if b.is("ENCRYPTED PRIVATE KEY") || b.Headers["DEK-Info"] != "" {
			return nil, b.At(errors.New("it is encrypted, and Holdfast does not prompt for passwords; " +
				"store it without one (openssl pkey -in FILE -out NEW)"))
		}
	}
	return blocks, nil
}

// lineEnds gives a text the line ends that pem.Decode needs. The last pair is for files that were joined without one.
var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n", "----------BEGIN", "-----\n-----BEGIN")

// plainLines returns the lines of content without comments, blanks at their ends, and bytes that PEM never has. That
// removes byte-order marks and the zeros of UTF-16, also from a file that was joined from differently saved ones.
func plainLines(content []byte) (text []byte) {
	content = slices.DeleteFunc(slices.Clone(content), func(c byte) bool { return c == 0 || c > '~' })
	for line := range strings.Lines(lineEnds.Replace(string(content))) {
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "#") {
			text = append(append(text, line...), '\n')
		}
	}
	return text
}

// traceOfBlock matches what is left of a damaged block: a part of its first or last line, the beginning of DER or of PEM
// in base64, or the tag of an object identifier, which all DER has.
var traceOfBlock = lazy.Regexp(`(?i:-----(BEG|END )|X509 CRL)|(?m:^(MI|LS0t)[A-Za-z0-9+/]{38})|\x06`)

// decode returns the blocks of text. pem.Decode skips a damaged block in silence, so decode looks at what it skips.
func decode(text []byte) (blocks Blocks, err error) {
	for {
		one, rest := pem.Decode(text)
		skipped := text
		if one != nil {
			skipped = text[:bytes.LastIndex(text[:len(text)-len(rest)], []byte("-----BEGIN "))]
		}
		if traceOfBlock().Match(skipped) {
			return nil, fmt.Errorf("its block %d is cut short or damaged, lacks its line ends, or is not PEM; "+
				"DER needs a file of its own", len(blocks)+1)
		}
		if one == nil {
			return blocks, nil
		}
		b := Block{Block: *one, number: len(blocks) + 1}
		switch { // older labels
		case b.is(Certificate):
			b.Type = string(Certificate)
		case b.Type == "CRL":
			b.Type = string(RevocationList)
		}
		if !slices.ContainsFunc(allowed, b.is) {
			return nil, b.At(errors.New("it is no certificate, key or revocation list; correct its label"))
		}
		blocks, text = append(blocks, b), rest
	}
}
