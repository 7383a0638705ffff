// Package transfer sends snapshots to other members, and builds stores from those that arrive.
//
// The Sender opens a view of the store when raft or another member asks for one. The Receiver builds a store beside the
// current one, and passes it to the node when it is complete. The node's writer adopts it. SideStores has the
// directories of unfinished and replaced stores. Package snapshot has the format.
//
// Invariants:
//
//	X1  At most one snapshot arrives at a time. Only one of a later term, or one that this member has asked for,
//	    replaces it.
//	X2  At most one snapshot is sent to a member at a time. A wrong state is never sent.
//	X3  raft learns of a snapshot only when its store is complete, and has the announced position and configuration.
//	X4  A store is closed and removed only after its last reader has finished.
//	X5  A transfer that has run out of space is repeated only with more room, or after a long pause.
//
// Use: NewSideStores, NewSender and NewReceiver, then Run, and at the end SideStores.CloseRetired.
package transfer
