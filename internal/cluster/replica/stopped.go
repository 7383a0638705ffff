package replica

import (
	"errors"
	"fmt"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal"
)

// CheckStopped checks, as a start would, that the intact log of a stopped member continues its store, and
// that both have the identity id of their directory. It changes nothing. mismatch is why the member would
// refuse the two; err is a failure to read the store.
func CheckStopped(id ident.Identity, log wal.Report, db *store.DB) (mismatch, err error) {
	if db.Identity != id {
		return fmt.Errorf("%w: it is of %v, and the directory is of %v", store.ErrIdentity, db.Identity, id), nil
	}
	applied, err := db.Applied()
	if err != nil {
		return nil, err
	}
	adopted, err := db.Adopted()
	if err != nil {
		return nil, err
	}
	mismatch = log.Accepts(id, wal.Witness{Applied: applied.Position, Adopted: adopted})
	if c, ok := errors.AsType[*wal.Corruption](mismatch); ok {
		mismatch = errors.New(c.Reason) // the log itself is intact
	}
	return mismatch, nil
}
