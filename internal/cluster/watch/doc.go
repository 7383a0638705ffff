// Package watch delivers the changes of keys to watchers. From its start revision on, a watcher
// gets each change once, in order, and all changes of a revision together.
//
// There is one ordered log of events, and a watcher is a cursor in it: next, the lowest revision
// that the watcher has not been given. Events below next are dropped. The catch-up loop advances next
// with each batch of events. For a live watcher next is only a lower bound, because the hub offers
// it each revision once. A watcher is in one of three states:
//
//	          caught up, under the hub's lock
//	lagging ----------------------------------> live
//	   |    <----------------------------------   |
//	   |      its stream's queue is full, or the  |
//	   |      ring dropped a revision queued      |
//	   |      for it                              |
//	   +-----------------> gone <-----------------+
//	        cancelled, compacted, stream closed
//
// The applier passes the changes of each batch to Publish. The hub keeps the latest revisions in a ring that is bounded
// in bytes, and that grows for a moment while watchers are a little behind. It finds the live watchers of a key through
// an index of their intervals, and puts a reference to the revision into the queue of each watcher's stream. An event
// is normally sent from the memory of its stored rows, without a copy. If an event has to be one piece of memory, that
// piece is made once and shared by all watchers.
//
// One goroutine, Hub.Run, serves the lagging watchers. It sweeps over the history in passes: a pass reads one chunk of
// the history once, and serves every lagging watcher whose next lies in the chunk.
//
// Invariants:
//
//	W1  A watcher is given every event that lies in its interval, passes its filters and is not older
//	    than its start revision. It gets each exactly once, in the order of (revision, sub), until it
//	    is cancelled, and nothing after that.
//	W2  The events of one revision are given together.
//	W3  Everything up to the hub's revision has been given to a live watcher or is in its stream's
//	    queue. A watcher becomes live only under the hub's lock, and only if the ring holds every
//	    revision from next on.
//	W4  A progress notification names a revision only if all events up to it are in front of the
//	    notification in the same queue. If the ring drops some of them before the client takes them,
//	    the notification is dropped too.
//	W5  The applier never waits for a client. It waits for a watcher's goroutine only while that holds
//	    a lock, which takes a few microseconds. It reads nothing from the store in this package.
//	W6  A stream whose client does not read costs a bounded queue of references, whatever happens in
//	    the store. The ring keeps what queues refer to for a few seconds, and within a bound for all
//	    streams. Then it frees old revisions; a client that reads again gets them from the history.
//	W7  A watcher is cancelled with the compacted revision if its next is below that revision and no
//	    longer in the ring. Its next is never moved forward over compacted events.
//	W8  The header of a response with events names a revision up to which the watcher has been given
//	    everything, so a client may resume after it. These headers rise for each watcher. They may fall
//	    within a stream, because one watcher can catch up while another is live.
//
// Lock order: the hub's lock comes before a stream's. Neither is held during a read from the store
// or while something is sent.
//
// Use: call New, then Run in a goroutine, and Publish after every batch. Call NewStream for each
// client stream. The owner of the stream calls Watch, Cancel and the Progress methods as requests
// come in, and Take when Ready signals that the queue is not empty.
package watch
