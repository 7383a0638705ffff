package pemfile

import (
	"bytes"
	"encoding/base64"
	"encoding/pem"
	"strings"
	"testing"
	"unicode/utf16"
)

// made returns DER that nobody needs to understand here: a sequence with a string of so many bytes, of which no line is
// like another.
func made(size int, first byte) []byte {
	der := []byte{0x30, 0x82, byte((size + 4) >> 8), byte(size + 4), 0x04, 0x82, byte(size >> 8), byte(size)}
	for i := range size {
		der = append(der, byte(i*7+i/64)^first)
	}
	return der
}

func block(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

var one, two = made(300, 1), made(500, 2)

// toUTF16 returns text in UTF-16, little end first.
func toUTF16(text string) string {
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(text)) {
		b.Write([]byte{byte(unit), byte(unit >> 8)})
	}
	return b.String()
}

// TestRead: both blocks of a file are read, however it was saved (P1).
func TestRead(t *testing.T) {
	a, b := block("CERTIFICATE", one), block("CERTIFICATE", two)
	indented := "    " + strings.ReplaceAll(strings.TrimSpace(a+b), "\n", "\n\t") + "\n"
	swap := func(s string) string {
		turned := []byte(s)
		for i := 0; i+1 < len(turned); i += 2 {
			turned[i], turned[i+1] = turned[i+1], turned[i]
		}
		return string(turned)
	}
	for name, file := range map[string]string{
		"as written":                     a + b,
		"a byte-order mark":              "\uFEFF" + a + b,
		"a mark before each":             "\uFEFF" + a + "\uFEFF" + b,
		"a mark and an empty line":       "\uFEFF\n" + a + b,
		"text around":                    "subject=CN = one\n" + a + "Bag Attributes\n    localKeyID: 01 \xE9\n---\n" + b + "the end",
		"CR alone":                       strings.ReplaceAll(a+b, "\n", "\r"),
		"CR LF":                          strings.ReplaceAll(a+b, "\n", "\r\n"),
		"no line end between":            strings.TrimSpace(a) + b,
		"no line end between nor after":  strings.TrimSpace(a) + strings.TrimSpace(b),
		"blanks at the ends of lines":    strings.ReplaceAll(a+b, "\n", " \t\n"),
		"indented":                       indented,
		"empty lines":                    "\n\n" + a + "\n\n" + b + "\n",
		"UTF-16":                         "\xFF\xFE" + toUTF16(a+b),
		"UTF-16, big end first":          swap("\xFF\xFE" + toUTF16(a+b)),
		"UTF-16 without a mark":          toUTF16(a + b),
		"big end first without a mark":   swap(toUTF16("one\n" + a + b)),
		"UTF-16 with CR LF":              "\xFF\xFE" + toUTF16(strings.ReplaceAll(a+b, "\n", "\r\n")),
		"in two encodings":               a + toUTF16(b),
		"an older label":                 strings.ReplaceAll(a, "CERTIFICATE", "X509 CERTIFICATE") + b,
		"a comment that shows a marker":  "# paste from -----BEGIN CERTIFICATE----- to the end\n" + a + b,
		"a block that is commented out":  "# " + strings.ReplaceAll(strings.TrimSpace(a), "\n", "\n# ") + "\n" + a + b,
		"a heading of dashes":            "----- my authorities -----\n" + a + b,
		"a header":                       strings.Replace(a, "-----\n", "-----\nComment: mine\n\n", 1) + b,
		"other kinds beside":             block("EC PARAMETERS", []byte{6, 1, 1}) + block("PRIVATE KEY", two) + a + block("X509 CRL", one) + b,
		"an encrypted key nobody wants":  a + block("ENCRYPTED PRIVATE KEY", two) + b,
		"a digit at first, as in DER":    "0 is the first\n" + a + b,
		"no line end at the end of file": strings.TrimSuffix(a+b, "\n"),
	} {
		blocks, err := Read([]byte(file), Certificate)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		found := blocks.Of(Certificate)
		if len(found) != 2 || !bytes.Equal(found[0].Bytes, one) || !bytes.Equal(found[1].Bytes, two) {
			t.Errorf("%s: %d certificates are read, or others", name, len(found))
		}
	}
	if blocks, err := Read(one, RevocationList); err != nil || len(blocks) != 1 || !bytes.Equal(blocks[0].Bytes, one) || !blocks[0].is(RevocationList) {
		t.Errorf("DER: %v, %v", blocks, err)
	}
}

// TestRefused: a file of which a part cannot be read is refused, without what may be a secret (P1, P2).
func TestRefused(t *testing.T) {
	const damaged = "cut short or damaged"
	for _, kind := range []Kind{PrivateKey, RevocationList} {
		a, b := block(string(kind), one), block(string(kind), two)
		content := strings.Split(b, "\n")[1]
		for name, c := range map[string]struct{ file, want string }{
			"empty":                     {"", "it holds no"},
			"another kind alone":        {block("CERTIFICATE", one), "it holds no"},
			"base64 alone":              {a + base64.StdEncoding.EncodeToString(two), damaged},
			"base64 twice":              {a + base64.StdEncoding.EncodeToString([]byte(b)), damaged},
			"two in DER":                {string(one) + string(two), damaged},
			"DER after PEM":             {a + string(two), damaged},
			"lower case":                {a + strings.ToLower(b), damaged},
			"cut in the last line":      {a + b[:len(b)-12], damaged},
			"cut in the content":        {a + b[:200], damaged},
			"cut, and another follows":  {b[:200] + "\n" + a, damaged},
			"cut in the first line":     {a + b[:8], damaged},
			"two ends that differ":      {a + strings.Replace(b, "END ", "END X", 1), damaged},
			"a mistyped beginning":      {a + strings.Replace(b, "-----BEGIN", "----BEGIN", 1), damaged},
			"an end alone":              {a + b[strings.Index(b, "-----END"):], damaged},
			"text before the beginning": {a + "key: " + b, damaged},
			"line ends written out":     {strings.ReplaceAll(a, "\n", `\n`), damaged},
			"a part missing":            {a + strings.Replace(b, content, content[:30], 1), damaged},
			"other dashes":              {a + strings.ReplaceAll(block("X509 CRL", two), "-----", "—–"), damaged},
			"an unknown label":          {a + block("X509 CLR", two), "its block 2 (X509 CLR)"},
			"encrypted as of old":       {strings.Replace(a, "-----\n", "-----\nDEK-Info: AES-256-CBC,00\n\n", 1), "encrypted"},
		} {
			_, err := Read([]byte(c.file), kind)
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), content[:12]) {
				t.Errorf("%s, %s: %v\n\twant %q", kind, name, err, c.want)
			}
		}
	}
	_, err := Read([]byte(block("ENCRYPTED PRIVATE KEY", one)), PrivateKey)
	if err == nil || !strings.Contains(err.Error(), "it is encrypted") {
		t.Errorf("an encrypted key: %v", err)
	}
}

// FuzzRead: whatever the standard library's reader finds in a file is found, or the file is refused (P1).
func FuzzRead(f *testing.F) {
	f.Add([]byte("\uFEFF" + block("CERTIFICATE", one) + block("X509 CRL", two)))
	f.Add([]byte("-----BEGIN CERTIFICATE----------END CERTIFICATE-----"))
	f.Add([]byte("\xFF\xFE-\x00"))
	f.Add(one)
	f.Fuzz(func(t *testing.T, content []byte) {
		blocks, err := Read(content, Certificate)
		if err != nil {
			return
		}
		if len(blocks.Of(Certificate)) == 0 {
			t.Error("neither a certificate nor an error")
		}
		found := blocks
		for rest := content; ; {
			var b *pem.Block
			if b, rest = pem.Decode(rest); b == nil {
				return
			}
			for len(found) > 0 && !bytes.Equal(found[0].Bytes, b.Bytes) {
				found = found[1:]
			}
			if len(found) == 0 {
				t.Fatalf("the block %q of the library is missing", b.Type)
			}
			found = found[1:]
		}
	})
}
