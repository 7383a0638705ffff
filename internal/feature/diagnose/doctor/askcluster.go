package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/lib/parallel"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/tlsconf"
)

// settleTime is how long members may take to agree about their term before the disagreement is reported.
const settleTime = time.Second

// refreshTerms asks for the terms again if they differ, because they do for a moment during an election.
func (f *facts) refreshTerms(ctx context.Context, o *Options) {
	if terms, _ := groupBy(f.askable(), (*endpointState).term); len(terms) < 2 || !throttle.Sleep(ctx, settleTime) {
		return
	}
	for _, m := range f.askable() {
		if again, err := request(ctx, o, m, "its status", m.askStatus); err == nil {
			m.status = again
		}
	}
}

// collectHashes asks every member for HashKV at the lowest of their revisions, and stores the answers in their states. A hash
// with another compaction revision than the first is dropped as not comparable. Nothing is asked of a single member, or of
// members of different clusters.
func (f *facts) collectHashes(ctx context.Context, o *Options) {
	members := f.askable()
	if clusters, _ := groupBy(members, (*endpointState).cluster); len(members) < 2 || len(clusters) > 1 {
		return
	}
	for i, m := range members {
		if rev := m.status.Header.Revision; i == 0 || rev < f.hashRev {
			f.hashRev = rev
		}
	}
	parallel.Each(members, func(_ int, m *endpointState) {
		m.hash, _ = request(ctx, o, m, "the hash of its keys", func(ctx context.Context) (*clientv3.HashKVResponse, error) {
			return m.client.HashKV(ctx, m.endpoint, f.hashRev)
		})
	})
	var first *clientv3.HashKVResponse
	for _, m := range members {
		if first = cmp.Or(first, m.hash); m.hash != nil && m.hash.CompactRevision != first.CompactRevision {
			m.hash, m.failed = nil, append(m.failed, failedCheck{"the hash of its keys", errOtherCompaction})
		}
	}
}

// errOtherCompaction is why two hashes cannot be compared: they cover different histories.
var errOtherCompaction = errors.New("its compaction revision differs from that of the other members")

// queryClusterData asks one member for what is the same on all: the number of leases, whether root has an empty password, and the
// largest values.
func (f *facts) queryClusterData(ctx context.Context, o *Options) {
	members := f.askable()
	if len(members) == 0 {
		return
	}
	m := members[0]
	if m.status.Leader != 0 {
		if answer, err := request(ctx, o, m, "the leases", m.client.Leases); err == nil {
			f.leases = len(answer.Leases)
		}
		// Only Holdfast has an overview. It refuses every empty password, so trying one would only put a failed login
		// of root into its audit file.
		if m.authEnabled != nil && *m.authEnabled && m.overview == nil {
			f.emptyRoot, _ = request(ctx, o, m, "whether root has a password", func(ctx context.Context) (bool, error) { return m.rootPasswordEmpty(ctx, o) })
		}
	}
	f.findLarge(ctx, o, m)
}

// rootPasswordEmpty reports whether root can log in with an empty password. It uses a separate connection.
func (m *endpointState) rootPasswordEmpty(ctx context.Context, o *Options) (bool, error) {
	spec := o.Spec
	spec.Auth = nil
	spec.Endpoints = []string{m.endpoint}
	client, err := tlsconf.NewQuietClient(&spec)
	if err != nil {
		return false, err
	}
	defer client.Close()
	_, err = client.Authenticate(ctx, "root", "")
	if wrongPassword(err) {
		return false, nil
	}
	return err == nil, err
}

// maxLarge is the maximal number of large values that are reported.
const maxLarge = 5

// pageKeys is the number of keys per request.
const pageKeys = 64

// findLarge reads keys in order, at one revision and without a leader, and keeps the largest values
// above the limit. It reads a sample: it begins no page after Limits.ScanBytes or after o.Timeout.
func (f *facts) findLarge(ctx context.Context, o *Options, m *endpointState) {
	from, revision, read := "\x00", int64(0), int64(0)
	for end := time.Now().Add(o.Timeout); read < o.Limits.ScanBytes && time.Now().Before(end); {
		page, err := request(ctx, o, m, "the keys and values", func(ctx context.Context) (*clientv3.GetResponse, error) {
			return m.client.Get(ctx, from, clientv3.WithFromKey(), clientv3.WithLimit(pageKeys), clientv3.WithSerializable(), clientv3.WithRev(revision))
		})
		if err != nil {
			return
		}
		revision = cmp.Or(revision, page.Header.Revision)
		for _, kv := range page.Kvs {
			read += int64(len(kv.Key) + len(kv.Value))
			f.large = keepLarge(f.large, string(kv.Key), int64(len(kv.Value)), o.Limits)
		}
		if !page.More || len(page.Kvs) == 0 {
			return
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

// keepLarge adds a value to the list of the largest ones if it belongs there.
func keepLarge(large []largeValue, key string, size int64, limits Limits) []largeValue {
	if size <= int64(limits.ValueBytes) {
		return large
	}
	large = append(large, largeValue{key, size})
	slices.SortStableFunc(large, func(a, b largeValue) int { return cmp.Compare(b.size, a.size) })
	return large[:min(len(large), maxLarge)]
}
