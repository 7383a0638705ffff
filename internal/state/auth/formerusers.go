package auth

import (
	"cmp"
	"maps"
	"slices"

	"holdfast/internal/lib/codec"
	"holdfast/internal/storage/store"
)

// This file keeps a deleted user's certificates from working for a later user of its name (A14). The deletion stores a
// time after the user's newest credential under the name, and the next user takes it as Credentials.CertificatesFrom.
// A new password stores it in advance, if it cancels the rotation that has that time.
// Only loads and rotations record times, so there are no such records before machine version 9.

// MaxFormerUsers is the most of these records that a cluster keeps.
const MaxFormerUsers = 50_000

// FormerUsers returns the times that deleted users have left, by name. The caller must not change it.
func (s *Snapshot) FormerUsers() map[string]int64 { return s.formerUsers }

// WriteFormerUser sets the record of a deleted user in a new store.
func WriteFormerUser(set func(key, value []byte), name string, certificatesFrom int64) {
	set(formerUserKey(name), codec.Seal(codec.AppendUint64s([]byte{recordVersion, 0}, uint64(certificatesFrom))))
}

func formerUserKey(name string) []byte { return store.AppendKey(nil, store.FamilyAuth, "c"+name) }

// decodeFormerUser reads a stored record. The error is ErrRecord.
func decodeFormerUser(b []byte) (certificatesFrom int64, err error) {
	r, _, err := unseal(b, 0)
	if err != nil {
		return 0, err
	}
	certificatesFrom = int64(r.Uint64())
	return certificatesFrom, checkEnd(r)
}

// keepEnded records that no later user of this name accepts a certificate from before a time. 0 records nothing.
func (s *Store) keepEnded(name string, certificatesFrom int64) {
	if certificatesFrom <= s.Current().formerUsers[name] {
		return
	}
	former := s.editable().formerUsers
	if _, present := former[name]; !present && len(former) >= MaxFormerUsers {
		s.dropEarliestFormerUsers()
	}
	former[name] = certificatesFrom
	WriteFormerUser(s.w.SetAuth, name, certificatesFrom)
}

// dropEarliestFormerUsers deletes the tenth of the records whose certificates are the oldest, and so the likeliest to
// have expired. It takes that many so that a large load sorts only a few times.
func (s *Store) dropEarliestFormerUsers() {
	former := s.Current().formerUsers
	names := slices.SortedFunc(maps.Keys(former), func(a, b string) int {
		return cmp.Or(cmp.Compare(former[a], former[b]), cmp.Compare(a, b)) // the digest sees the order
	})
	for _, name := range names[:MaxFormerUsers/10] {
		s.dropFormerUser(name)
	}
}

func (s *Store) dropFormerUser(name string) {
	delete(s.editable().formerUsers, name)
	s.w.DeleteAuth(formerUserKey(name))
}

// firstCredentials returns the Credentials of a user who is being added, and who shall accept no certificate from
// before a time, which may be 0. They take the place of the record of a former user.
func (s *Store) firstCredentials(name string, certificatesFrom int64) Credentials {
	if ended, found := s.Current().formerUsers[name]; found {
		certificatesFrom = max(certificatesFrom, ended)
		s.dropFormerUser(name)
	}
	if certificatesFrom == 0 {
		return Credentials{}
	}
	return Credentials{CertificatesFrom: certificatesFrom, Changed: s.Current().revision + 1}
}
