package store

// AppendKey appends the key of a record without suffix: family, name, 0. The name may contain any bytes.
func AppendKey(dst []byte, family byte, name string) []byte {
	dst = append(dst, family)
	dst = append(dst, name...)
	return append(dst, 0)
}

var (
	identityKey = AppendKey(nil, FamilyMeta, "identity")
	appliedKey  = AppendKey(nil, FamilyMeta, "applied")
)

// AppliedKey returns the key of the applied record. The slice is shared and must not be changed.
func AppliedKey() []byte { return appliedKey }
