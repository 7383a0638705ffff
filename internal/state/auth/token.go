package auth

import (
	"container/heap"
	"maps"
	"math"
	"sync/atomic"
	"time"

	"holdfast/internal/state/command"
)

// Token is a simple token, as in etcd. It ends when it was not used for its TTL. To log a use is to propose it to Raft,
// so that other members learn of it. Any goroutine may use it.
type Token struct {
	ID   command.TokenID
	User string
	TTL  uint64 // nanoseconds of cluster time

	end     atomic.Uint64 // end of the token according to its record
	used    atomic.Uint64 // last use that this member has seen; 0 if there is none
	logging atomic.Bool   // a use is being logged
}

// Alive reports whether the token is valid at the time now.
func (t *Token) Alive(now uint64) bool {
	end := t.end.Load()
	if used := t.used.Load(); used != 0 {
		end = max(end, used+t.TTL)
	}
	return now <= end
}

// Use records a use of the token at the time now. The token must be Alive. Use reports whether the caller should log
// the use, which is about once for each quarter of the TTL. If the caller cannot log it, it calls LogFailed.
func (t *Token) Use(now uint64) (shouldLog bool) {
	// Skip a use that is hardly later than the last one. Storing it would cost all processors a cache miss.
	if used := t.used.Load(); now <= used+t.TTL/64 && used != 0 {
		return false
	}
	t.used.Store(now)
	return now+t.TTL > t.end.Load()+t.TTL/4 && t.logging.CompareAndSwap(false, true)
}

// LogFailed records that a use could not be logged.
func (t *Token) LogFailed() { t.logging.Store(false) }

// Used returns the last use that this member has seen, in cluster time.
func (t *Token) Used() uint64 { return t.used.Load() }

// shardCount is the number of maps for the tokens, which are chosen by the first byte of the id. A
// change copies the map, so that readers need no lock.
const shardCount = 256

// tokens has all tokens. Only the machine changes it. Any goroutine may call find.
type tokens struct {
	shards [shardCount]atomic.Pointer[map[command.TokenID]*Token]
	count  atomic.Int64
	next   atomic.Uint64 // next time at which a record may have to be deleted; 0 for never
	byUser map[string]map[command.TokenID]*Token
	ends   expiryHeap
}

// find returns the token with this id, or nil.
func (t *tokens) find(id command.TokenID) *Token {
	shard := t.shards[id[0]].Load()
	if shard == nil {
		return nil
	}
	return (*shard)[id]
}

// ShortestTTL scans the tokens for the shortest TTL. Without tokens it returns the longest duration. Any goroutine may call it.
func (s *Store) ShortestTTL() time.Duration {
	shortest := uint64(math.MaxInt64)
	for i := range s.tokens.shards {
		if shard := s.tokens.shards[i].Load(); shard != nil {
			for _, token := range *shard {
				shortest = min(shortest, token.TTL)
			}
		}
	}
	return time.Duration(shortest)
}

// change replaces the map that holds id by a copy that do has changed.
func (t *tokens) change(id command.TokenID, do func(map[command.TokenID]*Token)) {
	shard := map[command.TokenID]*Token{}
	if old := t.shards[id[0]].Load(); old != nil {
		shard = maps.Clone(*old)
	}
	do(shard)
	t.shards[id[0]].Store(&shard)
}

// add enters a new token that expires at the time end, and schedules the deletion of its record for one TTL later, so
// that a use that is still being proposed finds it.
func (t *tokens) add(id command.TokenID, user string, ttl, end uint64) *Token {
	token := &Token{ID: id, User: user, TTL: ttl}
	token.end.Store(end)
	if t.byUser == nil {
		t.byUser = map[string]map[command.TokenID]*Token{}
	}
	if t.byUser[user] == nil {
		t.byUser[user] = map[command.TokenID]*Token{}
	}
	t.byUser[user][id] = token
	t.change(id, func(shard map[command.TokenID]*Token) { shard[id] = token })
	t.count.Add(1)
	heap.Push(&t.ends, expiry{deleteAt(end, ttl), id})
	t.next.Store(t.ends[0].at)
	return token
}

// remove removes a token. Its entry in the heap stays until nextExpired meets it.
func (t *tokens) remove(token *Token) {
	mine := t.byUser[token.User]
	delete(mine, token.ID)
	if len(mine) == 0 {
		delete(t.byUser, token.User)
	}
	t.change(token.ID, func(shard map[command.TokenID]*Token) { delete(shard, token.ID) })
	t.count.Add(-1)
}

// deleteAt returns the time at which the record of a token is deleted, one TTL after its end.
func deleteAt(end, ttl uint64) uint64 { return saturatingAdd(end, ttl) }

func saturatingAdd(a, b uint64) uint64 {
	if a+b < a {
		return ^uint64(0)
	}
	return a + b
}

// nextExpired returns the token whose record has been due to be deleted for the longest time, or nil if there is none.
func (t *tokens) nextExpired(now uint64) *Token {
	defer t.nextDue()
	for len(t.ends) > 0 && t.ends[0].at <= now {
		first := heap.Pop(&t.ends).(expiry)
		token := t.find(first.id)
		if token == nil {
			continue
		}
		at := deleteAt(token.end.Load(), token.TTL)
		if at <= first.at {
			return token
		}
		heap.Push(&t.ends, expiry{at, first.id}) // the token was used since, so check it again at its new time
	}
	return nil
}

// nextDue publishes the earliest time in the heap, for other goroutines.
func (t *tokens) nextDue() {
	next := uint64(0)
	if len(t.ends) > 0 {
		next = t.ends[0].at
	}
	t.next.Store(next)
}

// expiry is the time at which to check whether the record of a token must be deleted. The token may
// have been used since.
type expiry struct {
	at uint64
	id command.TokenID
}

// expiryHeap is a heap ordered by time. Its order is the same on every member.
type expiryHeap []expiry

func (e expiryHeap) Len() int { return len(e) }
func (e expiryHeap) Less(i, j int) bool {
	if e[i].at != e[j].at {
		return e[i].at < e[j].at
	}
	return string(e[i].id[:]) < string(e[j].id[:])
}
func (e expiryHeap) Swap(i, j int) { e[i], e[j] = e[j], e[i] }

// Push implements heap.Interface.
func (e *expiryHeap) Push(x any) { *e = append(*e, x.(expiry)) }

// Pop implements heap.Interface.
func (e *expiryHeap) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}
