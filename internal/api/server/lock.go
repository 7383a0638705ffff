package server

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
)

// The Lock service. A lock is a prefix of keys, as in the recipes of the package clientv3/concurrency, so that clients
// of this service and of those recipes compete for the same lock. A client that wants the lock puts <name>/<lease in
// hexadecimal> with that lease. It has the lock when no key of the prefix was created before its own.

const (
	errSessionExpired = "mutex: session is expired"

	// The TTL, in seconds, of the lease that a client without one gets. Nothing keeps that lease alive.
	sessionTTL = 60
	// The field key of LockResponse.
	fieldLockKey protowire.Number = 2
)

// lock serves Lock.Lock. It waits until the lock is free. If the caller gives up, its key is deleted. If its key
// disappears while it waits, because the lease has ended, it gets an error at once. IgnoreValue keeps the value of a
// key that the lease already has.
func (s *Server) lock(ctx context.Context, request []byte) (*answer, error) {
	byNumber, err := decodeFields(request)
	if err != nil {
		return nil, err
	}
	name, lease := byNumber[1].bytes, byNumber[2].number
	client := internalClient{s, ctx}
	if lease, err = client.ensureLease(lease); err != nil {
		return nil, client.clientError(err)
	}
	prefix := string(name) + "/"
	attempt, err := client.contend(prefix, &pb.PutRequest{IgnoreValue: true}, lease, errSessionExpired)
	if err != nil {
		return nil, client.clientError(err)
	}
	return s.newAnswer(attempt.won, appendBytes(nil, fieldLockKey, attempt.key)), nil
}

// lockAttempt is the result of an attempt to own the oldest key of a prefix.
type lockAttempt struct {
	key     []byte
	created int64 // revision at which the key was created
	written int64 // revision at which this attempt wrote the key
	won     int64 // revision at which no key was older
}

// contend puts the lease's key under prefix and waits until it is the oldest there, which wins the lock or election.
// putIfExists is the put for a key that exists already. lostText is the error if the key disappears meanwhile. After an
// error or cancellation it deletes the key, unless the lease already held the lock or the key was written since.
func (o internalClient) contend(prefix string, putIfExists *pb.PutRequest, lease int64, lostText string) (lockAttempt, error) {
	c := lockAttempt{key: contenderKey(prefix, lease)}
	end, err := o.s.attempts.begin(o.ctx, string(c.key))
	if err != nil {
		return c, err
	}
	defer func() { end() }()
	// The key can only be deleted once it is known whether it was written. So this waits for the
	// write even if the caller gives up.
	uncancelled := internalClient{o.s, context.WithoutCancel(o.ctx)}
	putIfExists.Key, putIfExists.Lease = c.key, lease
	oldest := getOp(firstCreated(prefix))
	reply, err := uncancelled.txn(&pb.TxnRequest{
		Compare: []*pb.Compare{created(c.key, 0)},
		Success: []*pb.RequestOp{putOp(c.key, putIfExists.Value, lease), oldest},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: putIfExists}}, oldest, getOp(&pb.RangeRequest{Key: c.key})},
	})
	if err != nil {
		// The key may be written all the same, and is then deleted with its lease. Deleting it here
		// would be wrong: the lease may have won with it at another member meanwhile.
		return c, err
	}
	c.written = reply.Header.Revision
	c.created, c.won = c.written, c.written
	if !reply.Succeeded {
		c.created = reply.Responses[2].GetResponseRange().Kvs[0].CreateRevision
	}
	isOldest := reply.Responses[1].GetResponseRange().Kvs[0].CreateRevision == c.created
	if !isOldest {
		c.won, err = o.awaitOwnership(prefix, c.key, c.created, lostText)
	}
	if err == nil {
		err = o.ctx.Err()
	}
	if alreadyOwned := isOldest && !reply.Succeeded; err != nil && !alreadyOwned {
		end = uncancelled.abandon(c, end)
	}
	return c, err
}

// For how long, and how often, abandon tries to delete a key while there is no leader.
const (
	abandonTimeout       = time.Minute
	abandonRetryInterval = time.Second
)

// abandon deletes the key of a failed Lock or Campaign, unless the key was written since. If the member is unavailable
// or busy, it keeps trying in the background, because the key would block the lock while its lease lives. end lets the
// lease's next attempt begin; abandon returns it, or a no-op if the background retry will call it.
func (o internalClient) abandon(c lockAttempt, end func()) func() {
	// tryDelete returns false if it should be tried again.
	tryDelete := func() bool {
		_, err := o.txn(&pb.TxnRequest{
			Compare: []*pb.Compare{modified(c.key, c.written)},
			Success: []*pb.RequestOp{deleteOp(c.key)},
		})
		code := status.Code(toStatus(err))
		return code != codes.Unavailable && code != codes.ResourceExhausted
	}
	if !o.s.turnsAway() && tryDelete() {
		return end
	}
	o.s.attempts.hold(string(c.key))
	go func() {
		defer end()
		for began := time.Now(); time.Since(began) < abandonTimeout; {
			select {
			case <-time.After(abandonRetryInterval):
			case <-o.s.stopping:
				return
			}
			if tryDelete() {
				return
			}
		}
	}()
	return func() {}
}

// attemptLocks serialises the attempts of one lease at one lock. They share a key, and no attempt may
// delete the key of another.
type attemptLocks struct {
	mu   sync.Mutex
	keys map[string]*attemptLock
}

type attemptLock struct {
	turn  chan struct{} // holds a token while an attempt runs
	users int           // the running attempt and those that wait
	held  chan struct{} // closed when the running attempt cannot delete its key
}

// heldAttemptTimeout is how long an attempt waits for an earlier one that cannot delete its key, for
// example because there is no leader.
const heldAttemptTimeout = 5 * time.Second

// hold records that the attempt at a key continues although its caller has given up.
func (a *attemptLocks) hold(key string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	close(a.keys[key].held)
}

// begin serialises the Lock or Campaign calls of one lease, which share a key. It waits until no other runs, and blocks
// others until end is called. It returns the error of ctx, or ErrGRPCTimeout if it has waited too long for a cancelled
// call that cannot delete its key (which closes entry.held).
func (a *attemptLocks) begin(ctx context.Context, key string) (end func(), err error) {
	a.mu.Lock()
	entry := a.keys[key]
	if entry == nil {
		if a.keys == nil {
			a.keys = make(map[string]*attemptLock)
		}
		entry = &attemptLock{turn: make(chan struct{}, 1), held: make(chan struct{})}
		a.keys[key] = entry
	}
	entry.users++
	stuck := entry.held
	a.mu.Unlock()
	leave := func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if entry.users--; entry.users == 0 {
			delete(a.keys, key)
		}
	}
	var timeout <-chan time.Time
	for {
		select {
		case entry.turn <- struct{}{}:
			return func() {
				a.mu.Lock()
				select {
				case <-entry.held:
					entry.held = make(chan struct{})
				default:
				}
				a.mu.Unlock()
				<-entry.turn
				leave()
			}, nil
		case <-stuck:
			stuck, timeout = nil, time.After(heldAttemptTimeout)
		case <-timeout:
			leave()
			return nil, rpctypes.ErrGRPCTimeout
		case <-ctx.Done():
			leave()
			return nil, ctx.Err()
		}
	}
}

// unlock serves Lock.Unlock, which deletes the key that Lock has returned.
func (s *Server) unlock(ctx context.Context, request []byte) (*answer, error) {
	key, err := decodeFirstField(request)
	if err != nil {
		return nil, err
	}
	client := internalClient{s, ctx}
	var reply pb.DeleteRangeResponse
	if err := client.call(s.deleteRange, &pb.DeleteRangeRequest{Key: key}, &reply); err != nil {
		return nil, client.clientError(err)
	}
	return s.newAnswer(reply.Header.Revision, nil), nil
}

// contenderKey returns the key with which a lease competes for prefix.
func contenderKey(prefix string, lease int64) []byte { return fmt.Appendf(nil, "%s%x", prefix, lease) }

// created compares the revision at which a key was created. 0 means that the key does not exist.
func created(key []byte, revision int64) *pb.Compare {
	return &pb.Compare{
		Key: key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL,
		TargetUnion: &pb.Compare_CreateRevision{CreateRevision: revision},
	}
}

// modified compares the revision at which a key was last written.
func modified(key []byte, revision int64) *pb.Compare {
	return &pb.Compare{
		Key: key, Target: pb.Compare_MOD, Result: pb.Compare_EQUAL,
		TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
	}
}

func putOp(key, value []byte, lease int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value, Lease: lease}}}
}

func getOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func deleteOp(key []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}
}

// firstCreated requests the oldest key of a prefix: that of the lock's owner or of the leader.
func firstCreated(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{
		Key: []byte(prefix), RangeEnd: prefixEnd(prefix), Limit: 1,
		SortOrder: pb.RangeRequest_ASCEND, SortTarget: pb.RangeRequest_CREATE,
	}
}

// lastCreated requests the youngest key of a prefix that was created up to a revision: the key to wait for next.
func lastCreated(prefix string, upTo int64) *pb.RangeRequest {
	return &pb.RangeRequest{
		Key: []byte(prefix), RangeEnd: prefixEnd(prefix), Limit: 1, MaxCreateRevision: upTo,
		SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_CREATE,
	}
}

// prefixEnd returns the end of the interval of a prefix. The prefix must end in a slash.
func prefixEnd(prefix string) []byte {
	end := []byte(prefix)
	end[len(end)-1]++
	return end
}

// awaitOwnership waits until key is the oldest under prefix, by watching for the deletion of the next older one. It
// returns the revision at which it saw that. lostText is the text of the error if key itself disappears meanwhile.
func (o internalClient) awaitOwnership(prefix string, key []byte, createRevision int64, lostText string) (revision int64, err error) {
	for {
		var predecessor pb.RangeResponse
		if err := o.call(o.s.rangeKeys, lastCreated(prefix, createRevision-1), &predecessor); err != nil {
			return 0, err
		}
		if len(predecessor.Kvs) == 0 {
			var own pb.RangeResponse
			if err := o.call(o.s.rangeKeys, &pb.RangeRequest{Key: key}, &own); err != nil {
				return 0, err
			}
			if len(own.Kvs) == 0 || own.Kvs[0].CreateRevision != createRevision {
				return 0, plainError(lostText)
			}
			return own.Header.Revision, nil
		}
		deleted, err := o.awaitDelete(predecessor.Header.Revision+1, predecessor.Kvs[0].Key, key)
		if err != nil {
			return 0, err
		}
		if deleted != nil && string(deleted.Key) == string(key) {
			return 0, plainError(lostText)
		}
	}
}

// awaitDelete returns the first deletion of one of the keys at or after a revision. It returns nil if the caller has to
// read the keys again, because the revision was compacted before the watch began.
func (o internalClient) awaitDelete(from int64, keys ...[]byte) (*mvccpb.KeyValue, error) {
	f, err := o.watchKeys(from, true, keys...)
	if err != nil {
		return nil, err
	}
	defer f.close()
	return f.first(mvccpb.Event_DELETE)
}
