package callstats

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/internal/feature/diagnose/activity"
	"holdfast/internal/lib/listener"
)

// Method is what a Recorder needs to know of an RPC.
type Method struct {
	Full    string // /service/name
	Service string
	Name    string
	Waits   bool           // its calls wait for other clients
	AsksAll bool           // its calls wait for the statistics of all members
	Started *atomic.Uint64 // the server's count of its calls

	kind activity.Kind
}

// AddMethod makes the calls of m count. It must be called before Start.
func (r *Recorder) AddMethod(m Method) *Method {
	m.kind = activityKind(m.Service, m.Name)
	r.methods = append(r.methods, &m)
	return &m
}

// activityKind returns the kind of a method's calls.
func activityKind(service, name string) activity.Kind {
	switch name {
	case "Range", "RangeStream":
		return activity.Ranges
	case "Put":
		return activity.Puts
	case "DeleteRange":
		return activity.Deletes
	case "Txn":
		return activity.Txns
	}
	if service == "etcdserverpb.Lease" {
		return activity.Leases
	}
	return activity.Others
}

// Call is a call that has ended.
type Call struct {
	Start    time.Time
	Err      error
	Request  []byte // nil for services other than KV and Lease, whose calls are logged without details
	Bytes    int    // of the answer
	Count    int64  // of its keys
	Login    string // the user that an Authenticate is for
	ReadOnly bool   // it is a transaction that only reads
}

// Count counts a finished unary call, and lists it if it was slow. Calls of Lock and Election (the services named v3…)
// wait by design and are not timed, nor are those that ask all members for these statistics.
func (r *Recorder) Count(ctx context.Context, m *Method, c *Call, took time.Duration) {
	r.SampleCall(ctx, m, c, took)
	if c.Err != nil {
		r.errors[m.kind].Add(1)
	}
	if m.AsksAll || strings.HasPrefix(m.Service, "v3") {
		return
	}
	r.times[m.kind].Observe(took)
	if r.slow.Qualifies(took) {
		r.slow.Observe(activity.Call{Began: c.Start, Took: took, Method: m.Full, Client: listener.RemoteAddress(ctx),
			User: cmp.Or(c.Login, r.o.Access.UserOf(ctx)), Request: r.o.Describe(m.Name, c.Request)})
	}
}

// Time records the duration of a streaming call that has worked for as long as it lasted.
func (r *Recorder) Time(m *Method, took time.Duration) { r.times[m.kind].Observe(took) }
