package machine

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/changelog"
	"holdfast/internal/state/member"
	"holdfast/internal/storage/store"
)

// Inherit turns the store of one cluster into the first store of a new cluster with the given members. Keys, leases,
// users, roles and the counters of the applied record stay. Members, alarms, tokens, backup marks, changelog records
// and the log position belong to the old cluster and are replaced or deleted. The migration state is reset.
//
// The caller must first undo a command that was interrupted (mvcc.Undo). The cluster time starts
// again at zero, so the caller must also restart the time of every lease.
func Inherit(db *store.DB, members []member.Member) error {
	was, err := db.Applied()
	if err != nil {
		return err
	}
	b := db.NewBatch()
	defer b.Close()
	for _, family := range store.FamiliesOf(store.ClassCluster) {
		lower, upper := store.FamilyBounds(family)
		err = errors.Join(err, b.DeleteRange(lower, upper, nil))
	}
	lower, upper := auth.TokenBounds()
	err = errors.Join(err, b.DeleteRange(lower, upper, nil), b.Delete(cursorKey, nil), b.Delete(backupsKey, nil),
		b.Delete(changelog.ReadersKey(), nil), b.Delete(followingKey, nil))
	Genesis(func(key, value []byte) {
		if string(key) == string(store.AppliedKey()) {
			now, decodeErr := store.DecodeApplied(value)
			now.Revision, now.Compacted, now.MachineVersion = was.Revision, was.Compacted, was.MachineVersion
			now.LiveKeys, now.LiveBytes, now.Versions = was.LiveKeys, was.LiveBytes, was.Versions
			value, err = store.EncodeApplied(now), errors.Join(err, decodeErr)
		}
		err = errors.Join(err, b.Set(key, value, nil))
	}, members)
	if err == nil {
		err = b.Commit(pebble.NoSync)
	}
	return store.WrapRead("make a new cluster's store", err)
}

// Follow makes the first store of a new cluster, which holds the keys of a source, follow that source from the first
// start on. So no client can write before. To follow is to copy each revision of the source. random seeds the ids of
// the fences that stop the source's writes at the cut-over. The cluster must have one member, because it gets the
// newest machine version, which others might not support.
func Follow(db *store.DB, source ident.ClusterID, random uint64) error {
	a, err := db.Applied()
	if err != nil {
		return err
	}
	a.MachineVersion = Latest()
	f := Following{State: Follows, Epoch: 1, Source: source, Random: random}
	b := db.NewBatch()
	defer b.Close()
	if err = errors.Join(b.Set(store.AppliedKey(), store.EncodeApplied(a), nil), b.Set(followingKey, f.encode(), nil)); err == nil {
		err = b.Commit(pebble.NoSync)
	}
	return store.WrapRead("make a store that follows another one", err)
}
