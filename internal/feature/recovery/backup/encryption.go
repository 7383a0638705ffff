package backup

import (
	"cmp"
	"context"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"holdfast/internal/lib/crypt"
)

// An encrypted file has a data key of its own. Its first block holds the wrappings of that key. Each other block holds the
// method and the bytes that a plain file would have there, encrypted. The cipher's key is derived from the data key and the header,
// so a changed header fails every block. A block's number, and whether it is the last, are authenticated too.

const blockPurpose = "backup block"

// ErrUnencrypted means that a backup, or a timeline of an archive, is plain although a key was given. Whoever can write to the directory could have made it.
var ErrUnencrypted = errors.New("it is not encrypted, so nothing shows that it is genuine; if it is from before the key was in use, add --allow-unencrypted")

func blockCipher(key *crypt.DataKey, h *Header) cipher.AEAD {
	return key.AEAD(blockPurpose, h.encode())
}

func blockContext(number uint64, method byte) []byte {
	return append(binary.BigEndian.AppendUint64(nil, number), method)
}

// keyBlock returns the first block of an encrypted file.
func keyBlock(wrappings []crypt.Wrapping) []byte {
	encoded := crypt.Encode(wrappings)
	return append(append(binary.BigEndian.AppendUint32(nil, uint32(1+len(encoded))), methodKeys), encoded...)
}

// readKeyBlock reads the first block of an encrypted file into f.wrappings: a 32-bit length, the byte methodKeys, and the file's
// data key as wrapped by each master key.
func (f *File) readKeyBlock(r io.Reader) error {
	prefix, err := io.ReadAll(io.LimitReader(r, 4+1))
	if err != nil || len(prefix) < 4+1 {
		return cmp.Or(err, errTruncated)
	}
	length := int64(binary.BigEndian.Uint32(prefix)) - 1
	if length < 0 || length > crypt.MaxEncodedBytes || prefix[4] != methodKeys {
		return fmt.Errorf("%w: its first block does not hold its key", ErrDamaged)
	}
	encoded, err := io.ReadAll(io.LimitReader(r, length))
	if err != nil || int64(len(encoded)) < length {
		return cmp.Or(err, errTruncated)
	}
	if f.wrappings, err = crypt.Decode(encoded); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

// Masters returns the ids of the master keys and recovery keys of which each opens the file. There are none for a plain file.
func (f *File) Masters() []crypt.MasterID { return crypt.Masters(f.wrappings) }

// Unlock unwraps the data key of an encrypted file, which Read needs. It does nothing for a plain file. ring may be nil. The
// errors are ErrDamaged, and those for which crypt.IsKeyProblem holds.
func (f *File) Unlock(ctx context.Context, ring *crypt.Keyring) (err error) {
	if !f.Encrypted {
		return nil
	}
	if f.key, err = ring.Unwrap(ctx, f.wrappings); errors.Is(err, crypt.ErrDamaged) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// Unlock unlocks each file of the chain. With a key, a plain file is ErrUnencrypted unless allowPlain is set.
func (c Chain) Unlock(ctx context.Context, ring *crypt.Keyring, allowPlain bool) error {
	for i := range c {
		err := c[i].Unlock(ctx, ring)
		if ring != nil && !c[i].Encrypted && !allowPlain {
			err = ErrUnencrypted
		}
		if err != nil {
			return fmt.Errorf("%s: %w", c[i].Name, err)
		}
	}
	return nil
}

// locked reports whether the chain needs a key that ring does not give now.
func (c Chain) locked(ctx context.Context, ring *crypt.Keyring) bool {
	i := slices.IndexFunc(c, func(f File) bool { return f.wrappings != nil }) // all files of a chain have the same keys
	return i >= 0 && crypt.IsKeyProblem(c[i].Unlock(ctx, ring))
}

// UseKeys makes the next file an encrypted one, unless ring is nil, and tells Prune which chains can be opened.
func (d *Dir) UseKeys(ctx context.Context, ring *crypt.Keyring) (err error) {
	if d.ring = ring; ring != nil {
		d.key = crypt.NewDataKey()
		d.wrappings, err = ring.Wrap(ctx, d.key)
	}
	return err
}

// SameKeys reports whether the next file gets the same master keys as f. Only then may it continue f, so one key restores a whole chain.
func (d *Dir) SameKeys(f *File) bool { return slices.Equal(crypt.Masters(d.wrappings), f.Masters()) }

// CheckKeys returns an error if the newest backup with a readable header is encrypted, and the keys given to UseKeys do not open
// it.
func (d *Dir) CheckKeys(ctx context.Context) error {
	for _, f := range slices.Backward(slices.Concat(d.chains...)) {
		if f.Number == 0 || f.Encrypted && f.wrappings == nil && d.ring != nil {
			continue // it is too damaged to tell
		}
		err := f.Unlock(ctx, d.ring)
		if f.Encrypted && f.wrappings == nil {
			return fmt.Errorf("%s is encrypted, and there is no --encryption-key", f.Name)
		}
		if crypt.IsKeyProblem(err) {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		return nil
	}
	if len(d.unread) == 0 {
		return nil
	}
	d.ReadAll() // damage to the last chain must not make an encrypted directory look plain
	return d.CheckKeys(ctx)
}
