package datadir

import (
	"crypto/cipher"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
)

// Quarantine marks a member whose store is known to be wrong. It is stored in the file QUARANTINE:
//
//	+------------------------------------+
//	| holdfast quarantine                |
//	| format 1                           |
//	| store store-3                      |  the wrong store
//	| damaged false                      |  true if its files are damaged, so that nothing may be written to it
//	| cause "after entry 77 the ..."     |  the reason, a Go string literal
//	| checksum 9b2c6e51                  |
//	+------------------------------------+
//
// It is valid until a later store is the current one. A cause may quote a key. So in an encrypted directory the file
// has format 2, and its cause is encrypted and in base64.
type Quarantine struct {
	Store   string
	Damaged bool
	Cause   string
}

// CauseCatchUp is the cause in the mark of a placeholder whose member has given up an outdated store to make room for a
// snapshot. That is no quarantine. Releases up to 0.7.0 take it for one, and their repair fetches the snapshot.
const CauseCatchUp = "it has deleted its outdated keys to make room for a snapshot, which has not arrived yet"

// AwaitsSnapshot reports whether the mark has CauseCatchUp.
func (q Quarantine) AwaitsSnapshot() bool { return q.Cause == CauseCatchUp }

const quarantineMagic = "holdfast quarantine"

// maxCauseBytes is the largest length of a cause, which may contain a key of any length. It keeps
// the file below maxSealedBytes.
const maxCauseBytes = 4 << 10

func encodeQuarantine(version int, q Quarantine) []byte {
	return sealAs(version, quarantineMagic, "store "+q.Store, "damaged "+strconv.FormatBool(q.Damaged), "cause "+strconv.QuoteToASCII(q.Cause))
}

// decodeQuarantine parses the file QUARANTINE, which marks a store as known to be wrong. Its three lines name the
// store, whether its files are damaged, and the cause. path is for errors.
func decodeQuarantine(path string, content []byte) (q Quarantine, err error) {
	lines, err := unseal(quarantineMagic, path, content)
	if err != nil {
		return Quarantine{}, err
	}
	if len(lines) != 3 {
		return Quarantine{}, &Corruption{path, 0, fmt.Sprintf("it has %d lines between format and checksum, but must have 3", len(lines))}
	}
	q.Store, _ = strings.CutPrefix(lines[0], "store ")
	if _, ok := storeNumber(q.Store); !ok || lines[0] != "store "+q.Store {
		return Quarantine{}, &Corruption{path, lineOffset(content, 2), "it must name one store directory, such as store-1"}
	}
	damaged, _ := strings.CutPrefix(lines[1], "damaged ")
	if q.Damaged = damaged == "true"; lines[1] != "damaged true" && lines[1] != "damaged false" {
		return Quarantine{}, &Corruption{path, lineOffset(content, 3), "the line must be \"damaged\" and true or false"}
	}
	quoted, ok := strings.CutPrefix(lines[2], "cause ")
	if q.Cause, err = strconv.Unquote(quoted); !ok || err != nil || q.Cause == "" {
		return Quarantine{}, &Corruption{path, lineOffset(content, 4), "the line must be \"cause\" and a quoted text"}
	}
	return q, nil
}

// Quarantine returns the mark which says that the current store is known to be wrong, and whether there is one. A mark
// about an earlier store is removed, because a repair has replaced that store. A read-only directory keeps it.
func (d *Dir) Quarantine() (q Quarantine, marked bool, err error) {
	d.mustBeInitialized()
	content, exists, err := d.readSealed(quarantineName)
	if err != nil || !exists {
		return Quarantine{}, false, err
	}
	if q, err = decodeQuarantine(d.join(quarantineName), content); err != nil {
		return Quarantine{}, false, err
	}
	marks, _ := storeNumber(q.Store)
	if current, _ := storeNumber(d.store); marks >= current { // a later one is from SwitchToDamagedStore
		if q.Cause, err = d.decryptCause(q.Cause); err != nil {
			return Quarantine{}, false, &Corruption{d.join(quarantineName), lineOffset(content, 4), "the cause cannot be decrypted"}
		}
		// If the switch to such a placeholder has not happened, the current store is whole and right.
		if !q.AwaitsSnapshot() || q.Store == d.store {
			return q, true, nil
		}
	}
	if d.options.ReadOnly {
		return Quarantine{}, false, nil
	}
	return Quarantine{}, false, d.EndQuarantine()
}

// SetQuarantine marks the current store as wrong. The mark is durable when it returns without an error.
func (d *Dir) SetQuarantine(cause string, damaged bool) error {
	return d.markStore(d.store, cause, damaged)
}

// SwitchToDamagedStore is SwitchStore for a store that must never be served, while the current one is wrong too. The
// mark comes first and covers both, so a crash leaves neither without it.
func (d *Dir) SwitchToDamagedStore(name, cause string) error {
	if err := d.markStore(name, cause, true); err != nil {
		return err
	}
	return d.SwitchStore(name)
}

// markStore writes the file QUARANTINE.
func (d *Dir) markStore(name, cause string, damaged bool) error {
	d.mustBeInitialized()
	d.mustBeWritable()
	cause = cause[:min(len(cause), maxCauseBytes)]
	version := plainFormat
	if d.Encrypted() {
		version, cause = encryptedFormat, base64.StdEncoding.EncodeToString(d.causeCipher().Seal(nil, nil, []byte(cause), nil))
	}
	return d.writeSealed(quarantineName, encodeQuarantine(version, Quarantine{name, damaged, cause}))
}

func (d *Dir) causeCipher() cipher.AEAD { return d.key.AEAD("quarantine", nil) }

// decryptCause returns the reason for a quarantine as plain text. An encrypted directory stores it encrypted and in
// base64, because it may quote a client's key. Without the data key, the result is a placeholder.
func (d *Dir) decryptCause(stored string) (string, error) {
	switch {
	case !d.Encrypted():
		return stored, nil
	case d.key == nil:
		return "the cause is encrypted", nil
	}
	cause, err := base64.StdEncoding.DecodeString(stored)
	if err == nil {
		cause, err = d.causeCipher().Open(nil, nil, cause, nil)
	}
	return string(cause), err
}

// EndQuarantine removes the mark durably if there is one.
func (d *Dir) EndQuarantine() error {
	d.mustBeWritable()
	return d.removeMarks(quarantineName)
}

// Forced reports whether --force-new-cluster has made the member a cluster of its own, and it has not started
// without that flag since. The mark keeps a forgotten flag from removing members that have joined later.
func (d *Dir) Forced() (bool, error) {
	_, exists, err := d.readSealed(forcedName)
	return exists, err
}

// SetForced sets or removes the mark that Forced returns.
func (d *Dir) SetForced(forced bool) error {
	d.mustBeWritable()
	if forced {
		return d.writeSealed(forcedName, seal(forcedMagic))
	}
	return d.removeMark(forcedName)
}
