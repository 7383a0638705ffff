// Package check contains the record of a simulator run and the checkers that judge it. A checker
// knows only a History, not the world or the seed. So tests can show it a bug with a short History
// written by hand.
//
// A History has four parts: the requests of clients with their answers (Operation), the responses
// to watchers (Watcher), the state of each member's machine after each batch (Applied), and what
// the world did to the members (Event). Moment orders them all. The world counts moments, so no two
// observations have the same one.
package check

import (
	"fmt"
	"time"

	"holdfast/internal/lib/ident"
)

// Moment is the time of an observation on the world's clock, which no member knows.
type Moment struct {
	Step uint64        // number of the observation; it grows and is unique
	At   time.Duration // time since the start of the run; it never decreases as Step grows
}

// Before reports whether m comes before n.
func (m Moment) Before(n Moment) bool { return m.Step < n.Step }

func (m Moment) String() string { return fmt.Sprintf("#%d %v", m.Step, m.At) }

// History is everything that was observed in one run.
type History struct {
	Seed       uint64
	Operations []Operation // by the moment of the call
	Watchers   []Watcher   // by the moment of the request
	Applied    []Applied   // by moment
	Leases     []LeaseEnd  // by moment
	Events     []Event     // by moment
	Finals     []Final     // one for each member that lives at the end, after all faults have ended and the cluster has made progress
	Cluster    Cluster
	// Calm says that appliers which stall were the only fault, so one leader has lasted.
	Calm bool

	timeline *timeline // set only in the copy that Judge gives to its checkers
}

// Cluster has the settings that checkers need.
type Cluster struct {
	ElectionTimeout   time.Duration // the randomized timeout is at most twice this
	HeartbeatInterval time.Duration
	RequestTimeout    time.Duration
}

// Outcome is what a client knows about the fate of its request.
type Outcome uint8

const (
	Unknown Outcome = iota // no answer, or an answer that leaves open whether the request has been or will be applied
	Done                   // answered; the result is set
	Refused                // certainly not applied, and never will be
)

func (o Outcome) String() string { return [...]string{"unknown", "done", "refused"}[o] }

// Operation is one request of a client. Exactly one of the request fields is set. Its Result is set
// if and only if Outcome is Done.
type Operation struct {
	ID      int // index in the history
	Client  int // a client has one operation at a time; after Unknown it continues under a new number
	Member  ident.MemberID
	Call    Moment
	Return  Moment // time of the answer; for Unknown the time when the client gave up, which says nothing about the effect
	Outcome Outcome
	Code    string // gRPC's name of the error code; "" for Done
	Error   string // text of the error

	Range     *Range
	Put       *Put
	Delete    *Delete
	Txn       *Txn
	Compact   *Compact
	Grant     *Grant
	Revoke    *Revoke
	KeepAlive *KeepAlive
	Remaining *Remaining
	HashKV    *HashKV
	Auth      *Auth
	Change    *Change
}

// KV is one version of a key.
type KV struct {
	Key            string
	Value          string
	CreateRevision ident.Revision
	ModRevision    ident.Revision
	Version        int64
	Lease          ident.LeaseID
}

// Range reads the keys in [Key, End), or only Key if End is "". The end "\x00" means no upper
// bound.
type Range struct {
	Key, End     string
	Revision     ident.Revision // 0: the latest
	Limit        int64          // 0: no limit
	Serializable bool           // reads the member's own state, which may be old
	KeysOnly     bool
	CountOnly    bool

	Result *RangeResult
}

// RangeResult is the answer to a Range. Revision is the one in the header.
type RangeResult struct {
	Revision ident.Revision
	KVs      []KV
	Count    int64
	More     bool
}

// Put writes a key.
type Put struct {
	Key, Value string
	Lease      ident.LeaseID
	PrevKV     bool

	Result *PutResult
}

// PutResult is the answer to a Put. Inside a transaction, Revision is that of the transaction.
type PutResult struct {
	Revision ident.Revision
	Prev     *KV // nil if not requested or if there was none
}

// Delete deletes the keys in [Key, End), or only Key if End is "".
type Delete struct {
	Key, End string
	PrevKV   bool

	Result *DeleteResult
}

// DeleteResult is the answer to a Delete.
type DeleteResult struct {
	Revision ident.Revision
	Deleted  int64
	Prev     []KV // if requested
}

// Txn is a transaction. If every comparison holds, Then is executed, otherwise Else.
type Txn struct {
	Compares []Compare
	Then     []TxnOp
	Else     []TxnOp

	Result *TxnResult
}

// TxnResult is the answer to a Txn. Results has one element, with its result set, for each
// operation of the branch that was executed.
type TxnResult struct {
	Revision  ident.Revision
	Succeeded bool
	Results   []TxnOp
}

// TxnOp is one operation of a transaction. Exactly one field is set.
type TxnOp struct {
	Range  *Range
	Put    *Put
	Delete *Delete
	Txn    *Txn
}

// Target is the field of a key that a comparison uses.
type Target uint8

const (
	CompareValue Target = iota
	CompareVersion
	CompareCreate
	CompareMod
	CompareLease
)

// Compare compares a key in the state before the transaction. If the key does not exist, a
// comparison of its value fails, and its other fields are 0.
type Compare struct {
	Key    string
	Target Target
	Sign   byte   // '=', '!', '<' or '>'
	Value  string // for CompareValue
	Number int64  // for the others
}

// Compact deletes the history below Revision.
type Compact struct {
	Revision ident.Revision

	Result *CompactResult
}

// CompactResult is the answer to a Compact.
type CompactResult struct{ Revision ident.Revision }

// Grant creates a lease.
type Grant struct {
	ID  ident.LeaseID // never 0
	TTL int64         // in seconds

	Result *GrantResult
}

// GrantResult is the answer to a Grant. TTL is the granted time in seconds.
type GrantResult struct {
	Revision ident.Revision
	TTL      int64
}

// Revoke ends a lease and deletes its keys.
type Revoke struct {
	ID ident.LeaseID

	Result *RevokeResult
}

// RevokeResult is the answer to a Revoke.
type RevokeResult struct{ Revision ident.Revision }

// KeepAlive renews a lease for its full TTL.
type KeepAlive struct {
	ID ident.LeaseID

	Result *KeepAliveResult
}

// KeepAliveResult is the answer to a KeepAlive. TTL is 0 if the lease does not exist.
type KeepAliveResult struct {
	Revision ident.Revision
	TTL      int64
}

// Remaining asks for the remaining time of a lease.
type Remaining struct {
	ID ident.LeaseID

	Result *RemainingResult
}

// RemainingResult is the answer to a Remaining. TTL is -1 if the lease does not exist.
type RemainingResult struct {
	Revision ident.Revision
	TTL      int64
	Granted  int64
	Keys     []string
}

// HashKV asks a member for the hash of its keys at a revision.
type HashKV struct {
	Revision ident.Revision

	Result *HashKVResult
}

// HashKVResult is the answer to a HashKV.
type HashKVResult struct {
	Revision  ident.Revision // in the header
	Compacted ident.Revision
	Hash      uint32
}

// Auth is a change of users and roles, or a request under a user's name that tests such a change.
type Auth struct {
	What string // "enable", "disable", "user add alice", …

	Result *AuthResult
}

// AuthResult is the answer to an Auth.
type AuthResult struct{ Revision ident.Revision }

// Change is a change of the membership.
type Change struct {
	What   string // "add learner", "promote", "remove", "replace", "update"
	Member ident.MemberID

	Result *ChangeResult
}

// ChangeResult is the answer to a Change.
type ChangeResult struct {
	Voters   []ident.MemberID
	Learners []ident.MemberID
}

// Watcher is one watch request, from its creation to its end. After the end of its stream, a client
// may continue with a new Watcher. That one has the old one's ID in Resumes, and starts at the
// revision after the last event received.
type Watcher struct {
	ID      int
	Resumes int // the ID of the watcher that it continues; -1 for none
	Client  int
	Member  ident.MemberID
	Request Moment

	Key, End   string         // as in Range
	Start      ident.Revision // 0: the next revision
	PrevKV     bool
	NoPut      bool
	NoDelete   bool
	Fragment   bool
	Responses  []WatchResponse // in the order of arrival
	Ended      Moment          // end of the stream; zero if it was open at the end of the run
	CaughtUpTo ident.Revision  // revision up to which the watcher must have received everything; set at the end of the run if the stream is open and the world waited for it
}

// WatchResponse is one response to a watcher.
type WatchResponse struct {
	Moment
	Revision        ident.Revision // in the header
	Created         bool
	Canceled        bool
	CompactRevision ident.Revision
	Fragment        bool // the next response continues the same revision
	Progress        bool // no events; everything up to Revision was delivered before
	Events          []WatchEvent
}

// WatchEvent is one change of a key.
type WatchEvent struct {
	Delete bool
	KV     KV  // for a delete, only Key and ModRevision are set
	Prev   *KV // if requested, and if there was a previous version that is not compacted
}

// Applied is the state of a member's machine when the world looked at it. The world looks whenever
// something has changed, but a member may apply several batches between two looks.
type Applied struct {
	Moment
	Member         ident.MemberID
	Life           int // number of starts of the member, from 1
	Position       ident.Position
	Commit         ident.Index // according to Raft
	Revision       ident.Revision
	Compacted      ident.Revision
	Digest         uint64 // covers the effects of all entries up to Position
	Elapsed        uint64 // cluster time, in nanoseconds
	MachineVersion uint32
	LiveKeys       int64
	LiveBytes      int64
	Versions       int64
	Leading        bool       // the member believes that it is the leader
	Term           ident.Term // Raft's term
	ReadyToServe   bool       // clients may use the member
}

// LeaseEnd records that a lease has disappeared from a member, by expiry or revocation.
type LeaseEnd struct {
	Moment
	Member  ident.MemberID
	Lease   ident.LeaseID
	Elapsed uint64 // cluster time of the entry that ended the lease, or of a later one
}

// EventKind is the kind of an Event.
type EventKind uint8

const (
	Started        EventKind = iota // the member runs, with the data on its disk
	Ready                           // it serves clients
	StoppedClean                    // it was asked to stop, and has stopped
	Crashed                         // its process was killed, with or without a power failure of its disk
	Failed                          // it has stopped by itself; Text has the reason
	Paused                          // its process is suspended
	Resumed                         // its process continues
	Leads                           // it has become the leader of Term
	LeadsNoMore                     // it has noticed that it lost the leadership
	FaultBegins                     // a fault of network, disk or clock begins; Text describes it
	FaultEnds                       // that fault ends
	Healed                          // there are no more faults in this run; Member is 0
	AdoptsSnapshot                  // it has installed a snapshot of another member
	Joined                          // it was added to the cluster
	Left                            // it was removed from the cluster
	CorruptRaised                   // it refuses requests because its state differs
	Repaired                        // it has fetched its state again
	ApplierStalls                   // it applies nothing more, as if a command took long
	ApplierResumes                  // that ends
)

var eventNames = [...]string{"started", "ready", "stopped", "crashed", "failed", "paused", "resumed", "leads", "leads no more",
	"fault begins", "fault ends", "healed", "adopts snapshot", "joined", "left", "corrupt raised", "repaired", "applier stalls", "applier resumes"}

func (k EventKind) String() string { return eventNames[k] }

// Event is something that the world did to a member, or observed of it.
type Event struct {
	Moment
	Kind   EventKind
	Member ident.MemberID // 0 if the event concerns no single member
	Term   ident.Term     // for Leads and LeadsNoMore
	Text   string
}

// Final is the content of a member's store at the end of a run.
type Final struct {
	Applied
	Live   []KV // all live keys, in order
	Hash   uint32
	Leases []FinalLease // by id
	Users  string       // users, roles and permissions, as stable text
}

// FinalLease is a lease in a Final.
type FinalLease struct {
	ID       ident.LeaseID
	TTL      int64
	Deadline uint64 // in cluster time
	Keys     []string
}
