package crypt

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"holdfast/internal/lib/lazy"
)

// MasterID identifies a master key or a recovery key without revealing it. It is "key-", "kms-" or "recovery-" and
// 16 hexadecimal digits, so it can be part of a file name.
type MasterID string

const (
	filePrefix     = "key-"
	pluginPrefix   = "kms-"
	recoveryPrefix = "recovery-"
)

var masterIDPattern = lazy.Regexp(`^(key|kms|recovery)-[0-9a-f]{16}$`)

// Valid reports whether id has the form of an id.
func (id MasterID) Valid() bool { return masterIDPattern().MatchString(string(id)) }

// IsRecovery reports whether id is that of a recovery key.
func (id MasterID) IsRecovery() bool { return strings.HasPrefix(string(id), recoveryPrefix) }

// IsPlugin reports whether id is that of a key in a KMS plugin.
func (id MasterID) IsPlugin() bool { return strings.HasPrefix(string(id), pluginPrefix) }

// Wrapping is a data key, encrypted by one master key or recovery key.
type Wrapping struct {
	DataKey KeyID    `json:"data_key"`
	Master  MasterID `json:"master"`
	Sealed  []byte   `json:"sealed"`

	// PluginKey and Annotations are what a KMS plugin returned with Sealed. It needs them to decrypt.
	PluginKey   string            `json:"plugin_key,omitempty"`
	Annotations map[string][]byte `json:"annotations,omitempty"`
}

// Name returns the id of the master key for a message. For a plugin it includes the plugin's own id of the key.
func (w Wrapping) Name() string {
	if w.PluginKey == "" {
		return string(w.Master)
	}
	return fmt.Sprintf("%s (%.200q in the KMS plugin)", w.Master, w.PluginKey)
}

// MaxEncodedBytes bounds the result of Encode for the wrappings of one data key.
const MaxEncodedBytes = 1 << 20

// ErrDamaged means that stored wrappings have been changed or cut.
var ErrDamaged = errors.New("the wrapped data key is damaged")

// Encode returns wrappings as two lines: a JSON array, and its CRC-32 in hexadecimal. The checksum lets a reader
// without any key tell damage from a missing key (K1).
func Encode(wrappings []Wrapping) []byte {
	text := must(json.Marshal(wrappings))
	return append(text, checksumLine(text)...)
}

func checksumLine(text []byte) []byte { return fmt.Appendf(nil, "\n%08x\n", crc32.ChecksumIEEE(text)) }

// Decode reads what Encode wrote: at least one wrapping, all of the same data key. Every error is ErrDamaged.
func Decode(encoded []byte) ([]Wrapping, error) {
	text, _, _ := bytes.Cut(encoded, []byte("\n"))
	if len(encoded) > MaxEncodedBytes || !bytes.Equal(encoded[len(text):], checksumLine(text)) {
		return nil, fmt.Errorf("%w: its checksum is wrong", ErrDamaged)
	}
	var wrappings []Wrapping
	err := json.Unmarshal(text, &wrappings)
	invalid := func(w Wrapping) bool { return !w.Master.Valid() || w.DataKey != wrappings[0].DataKey }
	if err != nil || len(wrappings) == 0 || slices.ContainsFunc(wrappings, invalid) {
		return nil, fmt.Errorf("%w: it is not a list of wrappings of one key", ErrDamaged)
	}
	return wrappings, nil
}

// Masters returns the ids of the keys that open wrappings, sorted and each once.
func Masters(wrappings []Wrapping) []MasterID {
	ids := make([]MasterID, len(wrappings))
	for i, w := range wrappings {
		ids[i] = w.Master
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// KeyError means that none of the given keys opens the data. Nothing is known to be damaged.
type KeyError struct {
	Needed []Wrapping // the key of any one of these would do
	Given  []string   // the ids of the keys that were given, and the addresses of plugins
	Plugin error      // why a healthy plugin did not decrypt, or nil
}

func (e *KeyError) Error() string {
	var names []string
	for _, w := range e.Needed {
		names = append(names, w.Name())
	}
	message := "the encryption key is missing: the data needs " + strings.Join(names, " or ")
	if len(e.Given) == 0 {
		return message + "; give it with --encryption-key"
	}
	message = "the encryption key is wrong: the data needs " + strings.Join(names, " or ") + ", but --encryption-key has " + strings.Join(e.Given, ", ")
	if e.Plugin != nil {
		message += "; " + e.Plugin.Error()
	}
	return message
}

// ErrUnavailable means that a KMS plugin does not answer or is not healthy. The same call may succeed later.
var ErrUnavailable = errors.New("the KMS plugin is unavailable")

// IsKeyProblem reports whether err is about the given keys and not about the data: a KeyError or ErrUnavailable.
func IsKeyProblem(err error) bool {
	_, missing := errors.AsType[*KeyError](err)
	return missing || errors.Is(err, ErrUnavailable)
}
