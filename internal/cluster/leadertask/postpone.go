package leadertask

import (
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// Members set aside the disk space that the deletion of all keys takes. If another program has taken it, an expiry
// could stop them although no client has asked for anything. So the leader then ends only the leases whose keys fit.

// postponement is the part of expiry that knows the leases that do not fit.
type postponement struct {
	budget   space.Expiry
	leases   map[ident.LeaseID]postponedLease
	warnedAt time.Duration
}

// postponedLease saves reading the keys of a lease each time that it is due.
type postponedLease struct {
	bytes        int64 // its deletion takes at least this much
	readAt, seen time.Duration
}

const (
	// rereadAfter is how long the size of a postponed lease is remembered. Clients may delete its keys meanwhile.
	rereadAfter = 10 * time.Second
	// forgetAfter is several times lease.RetryAfter. A lease that is not due for so long was renewed or has ended.
	forgetAfter = 3 * time.Second
)

// fitting removes from ids the leases whose keys do not fit on the disks, and counts the others as ended.
func (c *expiry) fitting(ids []ident.LeaseID) []ident.LeaseID {
	if len(ids) == 0 {
		return ids
	}
	p := &c.postponed
	room, floor := c.Node.ExpiryRoom()
	if room == 0 {
		*p = postponement{warnedAt: p.warnedAt}
		return ids
	}
	if p.leases == nil {
		p.leases = make(map[ident.LeaseID]postponedLease)
	}
	return slices.DeleteFunc(ids, func(id ident.LeaseID) bool {
		now := c.Clock.Now()
		limit := p.budget.Limit(room, floor, now)
		l := p.leases[id]
		if l.bytes <= limit || now-l.readAt > rereadAfter {
			l.bytes, l.readAt = c.deletionBytes(id, limit), now
		}
		if l.bytes <= limit {
			p.budget.Take(room, l.bytes)
			delete(p.leases, id)
			return false
		}
		l.seen = now
		p.leases[id] = l
		return true
	})
}

// deletionBytes returns the disk space that the end of a lease takes. It stops reading keys once that exceeds limit.
func (c *expiry) deletionBytes(id ident.LeaseID, limit int64) int64 {
	var keys machine.KeySizes
	// After a failed read the result is too low. The applier then meets the same failure and reports it.
	_ = c.Node.Leases().Keys(id, func(key []byte) bool {
		keys.Keys++
		keys.Bytes += store.KeyWeight(len(key))
		keys.LeasedKeys, keys.LeasedBytes = keys.Keys, keys.Bytes
		if keys.Keys%aheadMaxKeys == 0 {
			c.Node.KeepTime() // this may take long (leadertask.K2)
		}
		return keys.DeletionBytes(1) <= limit
	})
	return keys.DeletionBytes(1)
}

// reportPostponed tells the node how many leases are postponed, and warns of them at most once a minute.
func (c *expiry) reportPostponed() {
	p, now := &c.postponed, c.Clock.Now()
	maps.DeleteFunc(p.leases, func(_ ident.LeaseID, l postponedLease) bool { return now-l.seen > forgetAfter })
	c.Node.SetPostponed(len(p.leases))
	if len(p.leases) > 0 && (p.warnedAt == 0 || now-p.warnedAt >= time.Minute) {
		p.warnedAt = now
		c.Logger.Warn("the expiry of leases is postponed, because a member's disk has no room to delete their keys: "+
			"free up space, or enlarge the disk", zap.Int("leases", len(p.leases)))
	}
}
