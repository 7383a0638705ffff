package browseapi

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"

	"holdfast/internal/api/locks"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/mvcc"
)

// Limits for a response of Browse.Queues.
const (
	defaultQueues  = 100
	maxContenders  = 100
	contenderValue = 256 // bytes of its value
	// queueBytes bounds the names in a page, and the keys of its contenders. With long names, a page
	// has fewer of both, but at least one.
	queueBytes = 256 << 10
)

// Queues serves Browse.Queues: it lists a page of locks and elections with their contenders. It finds the keys that the
// recipes of the package clientv3/concurrency write, and the services Lock and Election: <name>/<lease in hexadecimal>,
// with that lease.
func (b *Service) Queues(ctx context.Context, r *holdfastpb.QueuesRequest) (*holdfastpb.QueuesResponse, error) {
	limit, err := limitOrDefault(r.Limit, defaultQueues)
	if err != nil {
		return nil, err
	}
	response := &holdfastpb.QueuesResponse{}
	err = b.read(ctx, "list of locks and elections", readPoint{}, func(q *browseCall, _ func()) error {
		page := queuePage{limit: limit, waiting: map[string][]ident.LeaseID{}}
		err := lease.Attachments(q.View.Snapshot(), func(id ident.LeaseID, key []byte) error {
			name, found := bytes.CutSuffix(key, []byte("/"+strconv.FormatInt(int64(id), 16)))
			if found && bytes.HasPrefix(name, r.Prefix) && (len(r.After) == 0 || bytes.Compare(name, r.After) > 0) && q.Readable.Contain(string(key)) {
				page.add(name, id)
			}
			return q.ctx.Err()
		})
		if err != nil {
			return err
		}
		size := 0
		for _, name := range page.trim() {
			if response.More = size >= 4*queueBytes; response.More {
				break
			}
			queue, err := q.queue(name, page.waiting[name])
			if err != nil {
				return err
			}
			size += len(name)*len(queue.Contenders) + len(queue.Blocker.GetKey())
			if len(queue.Contenders) > 0 {
				response.Queues = append(response.Queues, queue)
			}
		}
		response.More = response.More || page.more
		response.Header = q.header()
		return q.reauthorise()
	})
	return response, err
}

// queuePage keeps the first names out of many that come in any order, each with its leases.
type queuePage struct {
	limit   int
	waiting map[string][]ident.LeaseID
	size    int    // of the names in waiting
	more    bool   // names have been dropped
	beyond  string // the first of those
}

// add records that a lease competes for the lock or election name. Only the first names in order fit into the page, so
// it drops the others whenever twice a page has collected, which bounds the memory.
func (p *queuePage) add(name []byte, id ident.LeaseID) {
	if p.more && string(name) >= p.beyond {
		return
	}
	leases, seen := p.waiting[string(name)]
	if p.waiting[string(name)] = append(leases, id); !seen {
		if p.size += len(name); p.size > 2*queueBytes || len(p.waiting) > 2*p.limit {
			p.trim()
		}
	}
}

// trim drops the names that do not fit into the page, and returns the others in order.
func (p *queuePage) trim() []string {
	names, kept := slices.Sorted(maps.Keys(p.waiting)), 0
	for p.size = 0; kept < min(len(names), p.limit) && p.size < queueBytes; kept++ {
		p.size += len(names[kept])
	}
	if kept < len(names) {
		p.more, p.beyond = true, names[kept]
	}
	for _, name := range names[kept:] {
		delete(p.waiting, name)
	}
	return names[:kept]
}

// queue returns the lock or election name with the first contenders among leases, oldest first.
func (b *browseCall) queue(name string, leases []ident.LeaseID) (*holdfastpb.Queue, error) {
	queue := &holdfastpb.Queue{Name: []byte(name)}
	for _, id := range leases {
		key := locks.ContenderKey(name+"/", int64(id))
		walk, err := b.View.Walk(b.ctx, command.Interval{Shape: command.Point, Start: key}, 0)
		if err != nil {
			return nil, err
		}
		if walk.Seek(key) {
			queue.Contenders = append(queue.Contenders, b.contender(walk.Row()))
		}
		err = cmp.Or(walk.Err(), walk.Close())
		if err != nil {
			return nil, err
		}
	}
	slices.SortFunc(queue.Contenders, func(a, b *holdfastpb.Contender) int { return cmp.Compare(a.Created, b.Created) })
	queue.All = int64(len(queue.Contenders))
	queue.Contenders = queue.Contenders[:min(len(queue.Contenders), maxContenders, 1+queueBytes/(1+len(name)))]
	for _, c := range queue.Contenders {
		c.Key = locks.ContenderKey(name+"/", c.Lease)
	}
	if len(queue.Contenders) == 0 {
		return queue, nil
	}
	return queue, b.findBlocker(queue)
}

// findBlocker applies the rule of package locks to a queue: a contender wins only if no key below the name is older.
// That may be any key, such as a plain one or that of a lock with a longer name.
func (b *browseCall) findBlocker(queue *holdfastpb.Queue) error {
	keys := command.PrefixInterval(slices.Concat(queue.Name, []byte("/")))
	if !b.Readable.Cover(keys) {
		queue.HolderUnknown = true // any other answer would tell whether a hidden key exists
		return nil
	}
	walk, err := b.View.Walk(b.ctx, keys, 0)
	if err != nil {
		return err
	}
	oldest := queue.Contenders[0].Created
	for found := walk.Seek(keys.Start); found; found = walk.Next() {
		if row := walk.Row(); int64(row.Create) < oldest {
			oldest, queue.Blocker = int64(row.Create), b.contender(row)
			queue.Blocker.Key = bytes.Clone(row.Key())
		}
	}
	return cmp.Or(walk.Err(), walk.Close())
}

// contender describes a row, without its key.
func (b *browseCall) contender(row mvcc.Row) *holdfastpb.Contender {
	l, _ := b.host.Node.Leases().Get(row.Lease) // one that has ended since the view has no time left
	if b.who.Users.AllowLease(b.who.ID.Name, l.Owner) != nil {
		l = lease.Lease{} // the key shows the id, but the time is for the owner
	}
	value := row.Value()
	return &holdfastpb.Contender{Lease: int64(row.Lease), Seconds: b.host.SecondsLeft(l), Created: int64(row.Create),
		Value: bytes.Clone(value[:min(len(value), contenderValue)])}
}
