package parity

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
)

// This file has the ledger of a journey, and the clients that write during its steps.

// A ledger has what was acknowledged: a description of each key, lease, user and role, by its kind and name.
type ledger map[string]string

func keyEntry(key, value []byte, created, changed, version, lease int64) (name, content string) {
	return fmt.Sprintf("key %q", key), fmt.Sprintf("value %.4x, created %d, changed %d, version %d, lease %d", sha256.Sum256(value), created, changed, version, lease)
}

// deleted begins the description of a key that must not exist.
const deleted = "deleted"

func leaseEntry(id, ttl int64) (name, content string) {
	return fmt.Sprint("lease ", id), fmt.Sprint(ttl, " s")
}

func (l ledger) set(name, content string) { l[name] = content }

// read returns all that a side holds.
func (s *side) read() ledger {
	s.t.Helper()
	l := ledger{}
	for _, kv := range s.must(readAll()).Messages[0].(*pb.RangeResponse).Kvs {
		l.set(keyEntry(kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease))
	}
	// An etcd lists the leases that one member has applied, so the same member gets a linearizable read first.
	var leases Answer
	s.eventually(s.name+" lists its leases", func() string {
		m := s.members[int(s.turn.Add(1))%s.size]
		if leases = s.callAt(m, "root", revisionRead()); len(leases.Messages) > 0 {
			leases = s.callAt(m, "root", Operation{Method: leasesMethod, Request: &pb.LeaseLeasesRequest{}})
		}
		return strings.TrimPrefix(leases.Outcome(), "ok")
	})
	for _, lease := range leases.Messages[0].(*pb.LeaseLeasesResponse).Leases {
		l.set(leaseEntry(lease.ID, s.must(timeToLive(lease.ID, false)).Messages[0].(*pb.LeaseTimeToLiveResponse).GrantedTTL))
	}
	maps.Copy(l, s.readUsers())
	return l
}

// readUsers returns the users and roles. It leaves out the role root, which allows everything in any case.
func (s *side) readUsers() ledger {
	s.t.Helper()
	l := ledger{}
	for _, name := range s.must(auth("UserList", &pb.AuthUserListRequest{})).Messages[0].(*pb.AuthUserListResponse).Users {
		if a := s.ask("root", auth("UserGet", &pb.AuthUserGetRequest{Name: name})); len(a.Messages) > 0 {
			l["user "+name] = fmt.Sprintf("roles %q", a.Messages[0].(*pb.AuthUserGetResponse).Roles)
		}
	}
	for _, name := range s.must(auth("RoleList", &pb.AuthRoleListRequest{})).Messages[0].(*pb.AuthRoleListResponse).Roles {
		if a := s.ask("root", auth("RoleGet", &pb.AuthRoleGetRequest{Role: name})); len(a.Messages) > 0 && name != "root" {
			var all []string
			for _, p := range a.Messages[0].(*pb.AuthRoleGetResponse).Perm {
				all = append(all, fmt.Sprintf("%v %.20q to %.20q", p.PermType, p.Key, p.RangeEnd))
			}
			slices.Sort(all)
			l["role "+name] = "[" + strings.Join(all, ", ") + "]"
		}
	}
	return l
}

func revisionRead() Operation {
	return Operation{Method: rangeMethod, Request: &pb.RangeRequest{Key: []byte("x"), CountOnly: true}}
}

func (s *side) revision() int64 {
	s.t.Helper()
	return s.must(revisionRead()).Messages[0].(*pb.RangeResponse).Header.Revision
}

// differences describes the first few entries in which a side differs from the ledger, or returns "". The
// side may have more of what writers have sent, because some of that was never answered.
func (l ledger) differences(have ledger) string {
	var all []string
	for name, want := range l {
		if got, exists := have[name]; strings.HasPrefix(want, deleted) {
			if exists {
				all = append(all, fmt.Sprintf("%.60s has %s, but was %s", name, got, want))
			}
		} else if !exists {
			all = append(all, fmt.Sprintf("%.60s is missing (%s)", name, want))
		} else if got != want {
			all = append(all, fmt.Sprintf("%.60s has %s, want %s", name, got, want))
		}
	}
	for name := range have {
		if _, exists := l[name]; !exists && !strings.HasPrefix(name, `key "`+writersPrefix) && !strings.HasPrefix(name, fmt.Sprint("lease ", writersLeases/1e6)) {
			all = append(all, fmt.Sprintf("%.60s should not exist", name))
		}
	}
	if slices.Sort(all); len(all) > 5 {
		all = append(all[:5], fmt.Sprintf("and %d more", len(all)-5))
	}
	return strings.Join(all, "\n")
}

// The writers are the user steady, whose permissions never change.
const (
	steady        = "steady"
	writersPrefix = "w/"
	writersLeases = 4242e6 // the first id
)

// writers write new keys to both sides during a step. Those of the etcd are clients that nobody has led to
// Holdfast. Those of Holdfast also create and delete keys.
type writers struct {
	mu        sync.Mutex
	written   ledger
	revisions map[int64]string // the side that has acknowledged each
	problems  []string
	stop      func() // and wait
}

func (j *journey) startWriters(sides ...*side) *writers {
	w := &writers{written: ledger{}, revisions: map[int64]string{}}
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	for _, s := range sides {
		all.Go(func() {
			// The pause grows, so that a long step does not make the following ones long too.
			for pause := 5 * time.Millisecond; ctx.Err() == nil; pause = min(pause+pause/16, 3*time.Second) {
				w.write(s, j.writes.Add(1))
				select {
				case <-time.After(pause):
				case <-ctx.Done():
				}
			}
		})
	}
	if slices.Contains(sides, j.holdfast) {
		all.Go(func() {
			for began := time.Now(); ctx.Err() == nil; {
				w.lock(j.holdfast, j.writes.Add(1), 20*time.Millisecond+time.Since(began)/50)
			}
		})
	}
	w.stop = func() { cancel(); all.Wait() }
	j.t.Cleanup(w.stop)
	return w
}

// lock creates a key and deletes it, as clients with locks do. It pauses after each.
func (w *writers) lock(s *side, n int64, pause time.Duration) {
	key := fmt.Sprint(writersPrefix, "lock/", n)
	created := s.call(steady, put(key, ""))
	if <-time.After(pause); len(created.Messages) == 0 {
		return
	}
	if a := s.call(steady, Operation{Method: deleteMethod, Request: &pb.DeleteRangeRequest{Key: []byte(key)}}); len(a.Messages) > 0 {
		w.mu.Lock()
		w.written.set(fmt.Sprintf("key %q", key), fmt.Sprint(deleted, ", changed ", a.Messages[0].(*pb.DeleteRangeResponse).Header.Revision))
		w.mu.Unlock()
	}
	<-time.After(pause)
}

// until returns the keys that were written or deleted up to a revision.
func (w *writers) until(revision int64) ledger {
	kept, changed := ledger{}, regexp.MustCompile(`changed (\d+)`)
	for name, content := range w.written {
		if m := changed.FindStringSubmatch(content); m != nil && orPanic(strconv.ParseInt(m[1], 10, 64)) <= revision {
			kept[name] = content
		}
	}
	return kept
}

// write makes one key, and sometimes a lease for it.
func (w *writers) write(s *side, n int64) {
	var lease int64
	if n%7 == 0 {
		lease = writersLeases + n
		if s.call(steady, grant(lease, longTTLSeconds)).Status.Code() != codes.OK {
			return
		}
	}
	key := fmt.Sprint(writersPrefix, n)
	a := s.call(steady, putLeased(key, s.name, lease))
	w.mu.Lock()
	defer w.mu.Unlock()
	// An etcd that is closed by authentication still grants leases to anybody. They count with their first key.
	if lease != 0 && (len(a.Messages) > 0 || s == s.holdfast) {
		w.written.set(leaseEntry(lease, longTTLSeconds))
	}
	if len(a.Messages) == 0 {
		return
	}
	revision := a.Messages[0].(*pb.PutResponse).Header.Revision
	if other, taken := w.revisions[revision]; taken {
		w.problems = append(w.problems, fmt.Sprintf("%s and %s have each acknowledged a write with revision %d", other, s.name, revision))
	}
	w.revisions[revision] = s.name
	w.written.set(keyEntry([]byte(key), []byte(s.name), revision, revision, 1, lease))
}

// during does a step while clients write to both sides, and then checks the laws. decider must accept
// the writes afterwards.
func (j *journey) during(step string, decider *side, do func()) {
	j.t.Helper()
	j.begin(step)
	w := j.startWriters(j.etcd, j.holdfast)
	do()
	j.serves(j.holdfast)
	w.stop()
	for _, problem := range w.problems {
		j.broke(oneWriter, "%s", problem)
	}
	maps.Copy(j.ledger, w.written)
	j.decider = decider
	j.holds(decider)
	if decider == j.etcd {
		j.serves(j.etcd)
		j.awaitUsers()
		if d := j.ledger.differences(j.holdfast.read()); d != "" {
			j.broke(sameAnswers, "through Holdfast:\n%s", d)
		}
	} else {
		j.etcdRefuses()
	}
}

// awaitUsers waits until all members of Holdfast have copied the users and roles of the etcd.
func (j *journey) awaitUsers() {
	j.t.Helper()
	want := j.etcd.readUsers()
	j.eventually("Holdfast has the users of the etcd", func() string {
		for range j.size {
			if d := want.differences(j.holdfast.readUsers()); d != "" {
				return d
			}
		}
		return ""
	})
}

// holds checks that a side has all that was acknowledged. The journey goes on with what the side has.
func (j *journey) holds(s *side) {
	j.t.Helper()
	have := s.read()
	if d := j.ledger.differences(have); d != "" {
		j.broke(nothingLost, "at %s:\n%s", s.name, d)
	}
	j.ledger = have
	for _, user := range j.users() {
		if !j.setup.hasPasswords() {
			break
		}
		if a := s.ask(steady, authenticate(user, j.password(user))); a.Status.Code() != codes.OK {
			j.broke(nothingLost, "%q cannot log in at %s with its last password: %s", user, s.name, a.Outcome())
		}
	}
}

// serves waits until each member of a side accepts a write and a read.
func (j *journey) serves(s *side) {
	j.t.Helper()
	for _, m := range s.members {
		j.eventually(string(recovers)+": "+s.name+" serves", func() string {
			key := fmt.Sprint(writersPrefix, j.writes.Add(1))
			a := s.callAt(m, steady, put(key, ""))
			if len(a.Messages) > 0 {
				a = s.callAt(m, steady, Operation{Method: rangeMethod, Request: &pb.RangeRequest{Key: []byte(key)}})
			}
			return strings.TrimPrefix(a.Outcome(), "ok")
		})
	}
}

// etcdRefuses checks that no member of the etcd accepts a write.
func (j *journey) etcdRefuses() {
	j.t.Helper()
	for _, m := range j.etcd.members {
		if a := j.etcd.callAt(m, steady, put(writersPrefix+"late", "")); len(a.Messages) > 0 {
			j.broke(oneWriter, "the etcd accepts a write although Holdfast has taken over")
		}
	}
}
