package server

import (
	"iter"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/cluster/watch"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/command"
)

// errWatchAccess ends a watch stream whose permit is lost. Some clients ignore a cancelled watcher, and would keep a
// stale cache. clientv3 gives up all watchers of a stream that ends with a denial. After Unavailable, clients log in
// again and resume the watchers that are still permitted.
var errWatchAccess = status.Error(codes.Unavailable,
	"etcdserver: the user or the permissions of this watch stream have changed; log in and watch again")

// lastProgressWait is how long a watch stream whose permit is lost waits for its client to make room for the last
// notifications. With the interval of the permits' checks, it stays below the promised second.
const lastProgressWait = 500 * time.Millisecond

// maySend reports whether the caller may read all of events, which are encoded as in watch.Response. If not, the permit
// is lost. The events are decoded only if the caller has lost a right to read since the stream began.
func (w *watchCall) maySend(events [][]byte) bool {
	return w.permit.Intact() || w.permit.CheckKeys(eventKeys(slices.Concat(events...))) == nil
}

// endForAccess ends the stream because of a denial. It first tells the client where its watchers can resume, which
// discloses only revisions. unsent are the responses that were taken and are withheld. Only Flush may call it.
func (w *watchCall) endForAccess(denial error, unsent []watch.Response) {
	progress := w.stream.LastProgress(unsent)
	for i := range progress {
		w.sender.send(&progress[i])
	}
	w.finish(denial)
}

// The fields on the way from a WatchResponse to the key of an event.
const (
	fieldEvents  = 11
	fieldEventKV = 2
	fieldKey     = 1
)

// eventKeys yields the keys of the events in an encoded WatchResponse.
func eventKeys(response []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		more := true
		eachValue(response, fieldEvents, func(event []byte) {
			eachValue(event, fieldEventKV, func(kv []byte) {
				eachValue(kv, fieldKey, func(key []byte) { more = more && yield(key) })
			})
		})
	}
}

// eachValue calls do with each value of a field of a message that this member has encoded.
func eachValue(message []byte, field protowire.Number, do func([]byte)) {
	err := command.EachField(message, func(number protowire.Number, _ uint64, value []byte) {
		if number == field {
			do(value)
		}
	})
	invariant.Check(err == nil, "a watch response cannot be decoded: %v", err)
}
