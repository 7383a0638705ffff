package browseapi

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
)

// Limits for Browse.Leases.
const (
	defaultLeases  = 100
	maxLeaseSearch = 1 << 10 // bytes of the text to search for
	maxLeaseKeys   = 5       // that are listed for one lease
	leasePageBytes = 1 << 20 // of keys in a response; further keys are only counted
)

// Leases serves Browse.Leases: it lists a page of the leases that the caller may see and that match r.Text.
func (b *Service) Leases(ctx context.Context, r *holdfastpb.LeasesRequest) (*holdfastpb.LeasesResponse, error) {
	limit, err := limitOrDefault(r.Limit, defaultLeases)
	switch _, known := holdfastpb.LeasesRequest_Order_name[int32(r.Order)]; {
	case err != nil:
		return nil, err
	case !known:
		return nil, status.Errorf(codes.InvalidArgument, "the order %d is unknown", r.Order)
	case r.Offset < 0:
		return nil, status.Error(codes.InvalidArgument, "the offset must not be negative")
	case len(r.Text) > maxLeaseSearch:
		return nil, status.Errorf(codes.InvalidArgument, "the text to search for has %d bytes, and the limit is %d", len(r.Text), maxLeaseSearch)
	}
	response := &holdfastpb.LeasesResponse{}
	err = b.read(ctx, "list of leases", readPoint{}, func(q *browseCall, _ func()) error {
		search := leaseSearch{browseCall: q, text: bytes.ToLower([]byte(r.Text)), room: leasePageBytes}
		found, err := search.find()
		if err != nil {
			return err
		}
		switch r.Order {
		case holdfastpb.LeasesRequest_ID:
			slices.SortFunc(found, func(a, b lease.Lease) int { return cmp.Compare(uint64(a.ID), uint64(b.ID)) })
		case holdfastpb.LeasesRequest_EXPIRES_LAST:
			slices.Reverse(found)
		}
		response.All = int64(len(found))
		found = found[min(r.Offset, response.All):]
		for _, l := range found[:min(limit, len(found))] {
			one, err := search.describe(l)
			if err != nil {
				return err
			}
			response.Leases = append(response.Leases, one)
		}
		response.Header = q.header()
		return q.reauthorise()
	})
	return response, err
}

// leaseSearch is one call of Browse.Leases.
type leaseSearch struct {
	*browseCall
	text []byte // in lower case
	room int    // bytes of keys that still fit into the response
}

// matches reports whether a key contains the text, in any case.
func (q *leaseSearch) matches(key []byte) bool { return bytes.Contains(bytes.ToLower(key), q.text) }

// find returns the matching leases, ordered by deadline. An ID lets its holder renew the lease, so a caller sees only
// the IDs that Range would also show: those of keys that the caller may read. Whoever may read all keys sees all
// leases, unless that is a tenant. But only its owner and root see the lease of a tenant, with or without keys.
func (q *leaseSearch) find() ([]lease.Lease, error) {
	seesAll := q.Readable.Cover(command.Interval{Shape: command.From, Start: []byte{0}}) &&
		!q.who.Users.IsConfined(q.who.ID.Name)
	var all []lease.Lease
	err := lease.EachRecord(q.View.Snapshot(), func(l lease.Lease) error {
		latest, _ := q.host.Node.Leases().Get(l.ID) // the record may lack the last renewal
		l.Deadline = max(l.Deadline, latest.Deadline)
		if q.who.Users.AllowLease(q.who.ID.Name, l.Owner) == nil {
			all = append(all, l)
		}
		return q.ctx.Err()
	})
	slices.SortFunc(all, lease.ByDeadline)
	if err != nil || seesAll && len(q.text) == 0 {
		return all, err
	}
	anyKeyMatches := map[ident.LeaseID]bool{} // has an entry for each lease with a readable key
	err = lease.Attachments(q.View.Snapshot(), func(id ident.LeaseID, key []byte) error {
		if !anyKeyMatches[id] && q.Readable.Contain(string(key)) {
			anyKeyMatches[id] = q.matches(key)
		}
		return q.ctx.Err()
	})
	digits := string(q.text)
	return slices.DeleteFunc(all, func(l lease.Lease) bool {
		matches, visible := anyKeyMatches[l.ID]
		visible = visible || seesAll || l.Owner != "" // others' leases are left out above
		return !matches && !(visible && strings.Contains(fmt.Sprintf("%016x", uint64(l.ID)), digits))
	}), err
}

// describe returns a lease with some of its keys. Those that match the text come first.
func (q *leaseSearch) describe(l lease.Lease) (*holdfastpb.LeaseSummary, error) {
	one := &holdfastpb.LeaseSummary{Id: int64(l.ID), Ttl: l.TTL, Seconds: q.host.SecondsLeft(l), Owner: l.Owner}
	var matching, others [][]byte
	err := lease.EachKey(q.View.DB(), q.View.Snapshot(), l.ID, func(key []byte) bool {
		if q.Readable.Contain(string(key)) {
			one.AllKeys++
			switch {
			case len(matching) == maxLeaseKeys:
			case q.matches(key):
				matching = append(matching, bytes.Clone(key))
			case len(others) < maxLeaseKeys:
				others = append(others, bytes.Clone(key))
			}
		}
		return q.ctx.Err() == nil
	})
	for _, key := range slices.Concat(matching, others) {
		if len(one.Keys) < maxLeaseKeys && len(key) <= q.room {
			one.Keys, q.room = append(one.Keys, key), q.room-len(key)
		}
	}
	return one, cmp.Or(err, q.ctx.Err())
}
