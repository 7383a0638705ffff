package store

import (
	"encoding/binary"
	"fmt"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// FormatVersion is the version of everything that this package and the packages above it store. A
// store with a higher version is refused.
const FormatVersion = 1

const (
	identityMagic = "HFST"
	identityLen   = 4 + 4 + 3*8 + 4
)

// encodeIdentity returns the record that names the store's owner, so that the store is not used with another's log.
func encodeIdentity(format uint32, id ident.Identity) []byte {
	b := binary.BigEndian.AppendUint32([]byte(identityMagic), format)
	return codec.Seal(codec.AppendUint64s(b, uint64(id.Cluster), uint64(id.Member), id.Incarnation))
}

// decodeIdentity decodes the identity record. It checks the version before the length, because a
// later format may have a longer record.
func decodeIdentity(b []byte) (ident.Identity, error) {
	if len(b) < 8 || string(b[:4]) != identityMagic {
		return ident.Identity{}, corrupted("the identity record does not begin with %s", identityMagic)
	}
	if _, ok := codec.Unseal(b); !ok {
		return ident.Identity{}, corrupted("the checksum of the identity record does not match")
	}
	format := binary.BigEndian.Uint32(b[4:])
	if format > FormatVersion {
		return ident.Identity{}, fmt.Errorf("%w: it has format %d, this build reads up to %d", ErrNewer, format, FormatVersion)
	}
	if len(b) != identityLen || format == 0 {
		return ident.Identity{}, corrupted("the identity record has %d bytes instead of %d, or no format", len(b), identityLen)
	}
	r := codec.NewReader(b[8:])
	return ident.Identity{Cluster: ident.ClusterID(r.Uint64()), Member: ident.MemberID(r.Uint64()), Incarnation: r.Uint64()}, nil
}
