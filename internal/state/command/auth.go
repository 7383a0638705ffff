package command

import (
	"google.golang.org/protobuf/encoding/protowire"
)

// AuthOp is what a command of kind Auth changes. The numbers are part of the entry format.
type AuthOp uint8

const (
	AuthEnable           AuthOp = 1
	AuthDisable          AuthOp = 2
	UserAdd              AuthOp = 3
	UserDelete           AuthOp = 4
	UserChangePassword   AuthOp = 5
	UserGrantRole        AuthOp = 6
	UserRevokeRole       AuthOp = 7
	RoleAdd              AuthOp = 8
	RoleDelete           AuthOp = 9
	RoleGrantPermission  AuthOp = 10
	RoleRevokePermission AuthOp = 11
)

// AuthChange is one change of a user, a role or a permission, or turns authentication on or off. Op
// decides which fields are used.
type AuthChange struct {
	Op         AuthOp
	User       string // UserAdd, UserDelete, UserChangePassword, UserGrantRole, UserRevokeRole
	Role       string // UserGrantRole, UserRevokeRole and the role operations
	Hash       []byte // bcrypt hash of the password: UserAdd, UserChangePassword; empty for none
	NoPassword bool   // UserAdd: the user can only be identified by a certificate
	// Permission is what RoleGrantPermission grants; it is nil if the client sent none. For
	// RoleRevokePermission only its Interval is used.
	Permission *Permission
}

// PermissionType has the numbers of the etcd API. Any other number permits nothing.
type PermissionType int32

const (
	Read      PermissionType = 0
	Write     PermissionType = 1
	ReadWrite PermissionType = 2
)

// Permission allows a role to read or write the keys of an interval.
type Permission struct {
	Type     PermissionType
	Interval Interval
}

// TokenID is the SHA-256 of a token. Only the client has the token itself.
type TokenID [32]byte

// TokenGrant creates a token for User. It expires TTL after its last use.
type TokenGrant struct {
	User  string
	Token TokenID
	TTL   uint64 // nanoseconds of cluster time
}

// TokenUse records that a token was used at a cluster time in nanoseconds.
type TokenUse struct {
	Token TokenID
	Used  uint64
}

// TokenTouch records the last uses of tokens. Applying it also removes expired tokens, and for that
// purpose Uses may be empty.
type TokenTouch struct{ Uses []TokenUse }

// fieldsOf has the protobuf field numbers of an AuthChange for each operation; 0 means that the message has no such
// field. The messages are etcd's requests, with the bytes of the hash in place of hashedPassword.
var fieldsOf = map[AuthOp]struct{ user, role, options, hash, permission, key, end uint64 }{
	AuthEnable:           {},
	AuthDisable:          {},
	UserAdd:              {user: 1, options: 3, hash: 4},
	UserDelete:           {user: 1},
	UserChangePassword:   {user: 1, hash: 3},
	UserGrantRole:        {user: 1, role: 2},
	UserRevokeRole:       {user: 1, role: 2},
	RoleAdd:              {role: 1},
	RoleDelete:           {role: 1},
	RoleGrantPermission:  {role: 1, permission: 2},
	RoleRevokePermission: {role: 1, key: 2, end: 3},
}

// AppendAuthChange appends c: the operation as one byte, then the request of that operation.
func AppendAuthChange(dst []byte, c *AuthChange) []byte {
	f := fieldsOf[c.Op]
	dst = append(dst, byte(c.Op))
	if f.user != 0 {
		dst = appendBytes(dst, protowire.Number(f.user), []byte(c.User))
	}
	if f.role != 0 {
		dst = appendBytes(dst, protowire.Number(f.role), []byte(c.Role))
	}
	if f.options != 0 && c.NoPassword {
		dst = appendMessage(dst, protowire.Number(f.options), func(dst []byte) []byte { return appendBool(dst, 1, true) })
	}
	if f.hash != 0 {
		dst = appendBytes(dst, protowire.Number(f.hash), c.Hash)
	}
	if p := c.Permission; p != nil {
		key, end := p.Interval.Wire()
		switch {
		case f.permission != 0:
			dst = appendMessage(dst, protowire.Number(f.permission), func(dst []byte) []byte {
				dst = appendNumber(dst, 1, int64(p.Type))
				dst = appendBytes(dst, 2, key)
				return appendBytes(dst, 3, end)
			})
		case f.key != 0:
			dst = appendBytes(dst, protowire.Number(f.key), key)
			dst = appendBytes(dst, protowire.Number(f.end), end)
		}
	}
	return dst
}

// In the decoders of this file, known is false if b holds a field or value that this build does not know.

// DecodeAuthChange reads what AppendAuthChange writes. The hash and the keys alias b.
func DecodeAuthChange(b []byte) (c AuthChange, known bool, err error) {
	if len(b) == 0 {
		return AuthChange{}, false, ErrWire
	}
	c.Op = AuthOp(b[0])
	f, ok := fieldsOf[c.Op]
	if !ok {
		return AuthChange{}, false, nil
	}
	var d decoder
	var key, end []byte
	for b = b[1:]; d.next(&b); {
		if !d.require(d.tag&7 == wireBytes) {
			continue
		}
		switch d.tag >> 3 {
		case f.user:
			c.User = string(d.bytes)
		case f.role:
			c.Role = string(d.bytes)
		case f.hash:
			c.Hash = d.bytes
		case f.key:
			key = d.bytes
		case f.end:
			end = d.bytes
		case f.options:
			for options := d.bytes; d.next(&options); {
				c.NoPassword = d.expect(1<<3|wireVarint) && d.number != 0
			}
		case f.permission:
			c.Permission = d.permission(d.bytes)
		default:
			d.lossy = true
		}
	}
	if f.key != 0 {
		c.Permission = &Permission{Interval: NewInterval(key, end)}
	}
	return decoded(&d, c)
}

// permission decodes an authpb.Permission.
func (d *decoder) permission(b []byte) *Permission {
	p := &Permission{}
	var key, end []byte
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireVarint:
			p.Type = PermissionType(d.number)
		case 2<<3 | wireBytes:
			key = d.bytes
		case 3<<3 | wireBytes:
			end = d.bytes
		default:
			d.lossy = true
		}
	}
	p.Interval = NewInterval(key, end)
	return p
}

// AppendTokenGrant appends g: user 1, token 2, TTL 3.
func AppendTokenGrant(dst []byte, g *TokenGrant) []byte {
	dst = appendBytes(dst, 1, []byte(g.User))
	dst = appendBytes(dst, 2, g.Token[:])
	return appendNumber(dst, 3, int64(g.TTL))
}

// DecodeTokenGrant reads what AppendTokenGrant writes.
func DecodeTokenGrant(b []byte) (g TokenGrant, known bool, err error) {
	var d decoder
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireBytes:
			g.User = string(d.bytes)
		case 2<<3 | wireBytes:
			g.Token = d.token()
		case 3<<3 | wireVarint:
			g.TTL = d.number
		default:
			d.lossy = true
		}
	}
	return decoded(&d, g)
}

// AppendTokenTouch appends t: for each use a field 1, a message of token 1 and time 2.
func AppendTokenTouch(dst []byte, t *TokenTouch) []byte {
	for i := range t.Uses {
		u := &t.Uses[i]
		dst = appendMessage(dst, 1, func(dst []byte) []byte {
			return appendNumber(appendBytes(dst, 1, u.Token[:]), 2, int64(u.Used))
		})
	}
	return dst
}

// DecodeTokenTouch reads what AppendTokenTouch writes. The result does not alias b.
func DecodeTokenTouch(b []byte) (t TokenTouch, known bool, err error) {
	var d decoder
	for d.next(&b) {
		if d.expect(1<<3 | wireBytes) {
			t.Uses = append(t.Uses, d.tokenUse(d.bytes))
		}
	}
	return decoded(&d, t)
}

func (d *decoder) tokenUse(b []byte) (u TokenUse) {
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireBytes:
			u.Token = d.token()
		case 2<<3 | wireVarint:
			u.Used = d.number
		default:
			d.lossy = true
		}
	}
	return u
}

// token returns the current field, which must have the length of a TokenID.
func (d *decoder) token() (id TokenID) {
	d.require(len(d.bytes) == len(id))
	copy(id[:], d.bytes)
	return id
}
