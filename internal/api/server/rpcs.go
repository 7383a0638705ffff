package server

import (
	"cmp"
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"holdfast/internal/api/access"
	"holdfast/internal/api/grpcserver"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/command"
)

// rpcRow describes an RPC: who may call it, when, and which handler serves it.
type rpcRow struct {
	name    string        // /service/method
	caller  access.Policy // which callers may call it
	learner bool          // a learner serves it, perhaps in part
	state   bool          // it reads or writes the member's state for clients, so a member in quarantine refuses it
	audited bool          // it changes something or is a login, so a refusal is audited
	waits   bool          // it is unary and waits for other clients, so it needs a Permit like a stream
	about   string        // what an error calls the request of a holdfast.v1 method; by default "the request"

	// At most one of these is set, and serves the calls. If none is, the generated handler of the service does.
	unary  func(*Server, context.Context, []byte) (*answer, error) // reads the bytes of the request
	stream func(*Server, grpc.ServerStream) error
	open   func(*Server, *eventStream) (grpcserver.StreamHandler, error)

	// direct, if set, returns the handler that is tried first, on the goroutine that reads the connection.
	direct func(*Server, *method, rawHandler) grpcserver.DirectHandler
}

// rpcs returns the table of all RPCs. A new RPC needs a handler and a row here. A method without a
// row is denied. A test compares the table with the descriptors of the services.
func rpcs() []rpcRow {
	return []rpcRow{
		{name: "/etcdserverpb.KV/Range", caller: access.ByRequest, learner: true, state: true, unary: (*Server).rangeKeys, direct: directRange},
		{name: "/etcdserverpb.KV/RangeStream", caller: access.ByRequest, state: true, stream: (*Server).rangeStream},
		{name: "/etcdserverpb.KV/Put", caller: access.ByRequest, audited: true, state: true, unary: (*Server).put,
			direct: directProposal(command.KindPut, (*Server).decodePut, nil)},
		{name: "/etcdserverpb.KV/DeleteRange", caller: access.ByRequest, audited: true, state: true, unary: (*Server).deleteRange,
			direct: directProposal(command.KindDelete, (*Server).decodeDeleteRange, nil)},
		{name: "/etcdserverpb.KV/Txn", caller: access.ByRequest, audited: true, state: true, unary: (*Server).txn,
			direct: directProposal(command.KindTxn, (*Server).decodeTxn, (*command.Txn).ReadOnly)},
		{name: "/etcdserverpb.KV/Compact", caller: access.Admin, audited: true, state: true, unary: (*Server).compact},

		{name: "/etcdserverpb.Watch/Watch", caller: access.ByRequest, state: true, open: (*Server).openWatch},

		{name: "/etcdserverpb.Lease/LeaseGrant", caller: access.AnyUser, audited: true, state: true, unary: (*Server).leaseGrant,
			direct: directProposal(command.KindLeaseGrant, (*Server).decodeLeaseGrant, nil)},
		{name: "/etcdserverpb.Lease/LeaseRevoke", caller: access.ByRequest, audited: true, state: true, unary: (*Server).leaseRevoke,
			direct: directProposal(command.KindLeaseRevoke, (*Server).decodeLeaseRevoke, nil)},
		{name: "/etcdserverpb.Lease/LeaseKeepAlive", caller: access.ByRequest, state: true, open: (*Server).openKeepAlive},
		{name: "/etcdserverpb.Lease/LeaseTimeToLive", caller: access.ByRequest, state: true, unary: (*Server).leaseTimeToLive},
		{name: "/etcdserverpb.Lease/LeaseLeases", caller: access.ByRequest, state: true, unary: (*Server).leaseLeases},

		{name: "/etcdserverpb.Cluster/MemberAdd", caller: access.Admin, audited: true},
		{name: "/etcdserverpb.Cluster/MemberRemove", caller: access.Admin, audited: true},
		{name: "/etcdserverpb.Cluster/MemberUpdate", caller: access.Admin, audited: true},
		{name: "/etcdserverpb.Cluster/MemberList", caller: access.AnyUser},
		{name: "/etcdserverpb.Cluster/MemberPromote", caller: access.Admin, audited: true},

		{name: "/etcdserverpb.Maintenance/Alarm", caller: access.AnyUser, audited: true}, // changes require the root role
		{name: "/etcdserverpb.Maintenance/Status", caller: access.AnyUser, learner: true},
		{name: "/etcdserverpb.Maintenance/Defragment", caller: access.Admin},
		{name: "/etcdserverpb.Maintenance/Hash", caller: access.Admin},
		{name: "/etcdserverpb.Maintenance/HashKV", caller: access.Admin},
		{name: "/etcdserverpb.Maintenance/Snapshot", caller: access.Admin, learner: true, state: true},
		{name: "/etcdserverpb.Maintenance/MoveLeader", caller: access.Admin},
		{name: "/etcdserverpb.Maintenance/Downgrade", caller: access.Admin},

		{name: "/etcdserverpb.Auth/AuthEnable", caller: access.Admin, audited: true, state: true},
		{name: "/etcdserverpb.Auth/AuthDisable", caller: access.Admin, audited: true, state: true},
		{name: "/etcdserverpb.Auth/AuthStatus", caller: access.Anybody, state: true},
		{name: "/etcdserverpb.Auth/Authenticate", caller: access.Public, audited: true, state: true},
		{name: "/etcdserverpb.Auth/UserAdd", caller: access.Admin, audited: true, state: true},
		{name: "/etcdserverpb.Auth/UserGet", caller: access.ByRequest, state: true},
		{name: "/etcdserverpb.Auth/UserList", caller: access.Admin, state: true},
		{name: "/etcdserverpb.Auth/UserDelete", caller: access.Admin, audited: true, state: true},
		{name: "/etcdserverpb.Auth/UserChangePassword", caller: access.Admin, audited: true, state: true},
		{name: "/etcdserverpb.Auth/UserGrantRole", caller: access.Admin, audited: true, state: true},
		{name: "/etcdserverpb.Auth/UserRevokeRole", caller: access.Admin, audited: true, state: true},
		{name: "/etcdserverpb.Auth/RoleAdd", caller: access.Admin, audited: true, state: true},
		{name: "/etcdserverpb.Auth/RoleGet", caller: access.ByRequest, state: true},
		{name: "/etcdserverpb.Auth/RoleList", caller: access.Admin, state: true},
		{name: "/etcdserverpb.Auth/RoleDelete", caller: access.Admin, audited: true, state: true},
		{name: "/etcdserverpb.Auth/RoleGrantPermission", caller: access.Admin, audited: true, state: true},
		{name: "/etcdserverpb.Auth/RoleRevokePermission", caller: access.Admin, audited: true, state: true},

		{name: "/v3lockpb.Lock/Lock", caller: access.ByRequest, audited: true, waits: true, state: true, unary: (*Server).lock},
		{name: "/v3lockpb.Lock/Unlock", caller: access.ByRequest, audited: true, state: true, unary: (*Server).unlock},

		{name: "/v3electionpb.Election/Campaign", caller: access.ByRequest, audited: true, waits: true, state: true, unary: (*Server).campaign},
		{name: "/v3electionpb.Election/Proclaim", caller: access.ByRequest, audited: true, state: true, unary: (*Server).proclaim},
		{name: "/v3electionpb.Election/Leader", caller: access.ByRequest, state: true, unary: (*Server).leader},
		{name: "/v3electionpb.Election/Observe", caller: access.ByRequest, state: true, stream: (*Server).observe},
		{name: "/v3electionpb.Election/Resign", caller: access.ByRequest, audited: true, state: true, unary: (*Server).resign},

		{name: "/holdfast.v1.Cluster/Change", caller: access.Admin, audited: true, about: "the membership change"},
		{name: "/holdfast.v1.Cluster/Repair", caller: access.Admin, learner: true},
		{name: "/holdfast.v1.Cluster/Purge", caller: access.Admin, learner: true, state: true},
		{name: "/holdfast.v1.Cluster/Backup", caller: access.Admin, state: true, about: "the request for a backup"},
		{name: "/holdfast.v1.Cluster/ConfirmBackup", caller: access.Admin, state: true, about: "the confirmation of a backup"},
		{name: "/holdfast.v1.Cluster/Audit", caller: access.Admin, learner: true, about: "the request for the audit file"},
		{name: "/holdfast.v1.Cluster/Hash", caller: access.Admin, state: true},
		{name: "/holdfast.v1.Cluster/MachineVersion", caller: access.AnyUser, learner: true},
		{name: "/holdfast.v1.Cluster/RaiseMachineVersion", caller: access.Admin, audited: true},

		{name: "/holdfast.v1.Overview/Get", caller: access.AnyUser, learner: true, about: "the request for the overview"},
		{name: "/holdfast.v1.Overview/ArchiveKeys", caller: access.Admin, learner: true, about: "the request for the keys of the archive"},
		{name: "/holdfast.v1.Overview/GetWithoutQuorum", caller: access.Public, learner: true, about: "the request for the overview"}, // it checks a password itself

		{name: "/holdfast.v1.Browse/Level", caller: access.AnyUser, learner: true, state: true, about: "the request for a level of the key tree"},
		{name: "/holdfast.v1.Browse/Search", caller: access.AnyUser, learner: true, state: true, about: "the search"},
		{name: "/holdfast.v1.Browse/Largest", caller: access.AnyUser, learner: true, state: true, about: "the request for the largest keys"},
		{name: "/holdfast.v1.Browse/Busiest", caller: access.AnyUser, learner: true, state: true, about: "the request for the busiest keys"},
		{name: "/holdfast.v1.Browse/Queues", caller: access.AnyUser, state: true, about: "the request for locks and elections"},
		{name: "/holdfast.v1.Browse/Leases", caller: access.AnyUser, state: true, about: "the request for leases"},
		{name: "/holdfast.v1.Browse/Figures", caller: access.AnyUser, learner: true, about: "the request for statistics"},
		{name: "/holdfast.v1.Browse/Can", caller: access.ByRequest, state: true, about: "the question"},

		{name: "/holdfast.v1.History/Versions", caller: access.ByRequest, state: true, about: "the request for versions"},
		{name: "/holdfast.v1.History/Keys", caller: access.ByRequest, state: true, about: "the request for keys"},
		{name: "/holdfast.v1.Follow/State", caller: access.AnyUser, learner: true},
		{name: "/holdfast.v1.Follow/Verify", caller: access.Admin},
		{name: "/holdfast.v1.Follow/Check", caller: access.Admin},
		{name: "/holdfast.v1.Follow/CutOver", caller: access.Admin, audited: true},
		{name: "/holdfast.v1.Follow/Unfence", caller: access.Admin, audited: true},
		{name: "/holdfast.v1.Follow/End", caller: access.Admin, audited: true},
		{name: "/holdfast.v1.Follow/Hold", caller: access.Admin, audited: true},
		{name: "/holdfast.v1.Follow/HandOver", caller: access.Admin, audited: true},
		{name: "/holdfast.v1.Follow/Release", caller: access.Admin, audited: true},
		{name: "/holdfast.v1.Follow/Beside", caller: access.Admin, audited: true},
		{name: "/holdfast.v1.History/Archive", caller: access.Admin, learner: true},

		{name: "/grpc.health.v1.Health/Check", caller: access.Public},
		{name: "/grpc.health.v1.Health/Watch", caller: access.Public},
		{name: "/grpc.health.v1.Health/List", caller: access.Public},
	}
}

// The descriptors of these two services are not in etcd's API module. Their few messages are
// encoded and decoded by hand.
var (
	lockDesc = grpc.ServiceDesc{
		ServiceName: "v3lockpb.Lock",
		Methods:     []grpc.MethodDesc{{MethodName: "Lock"}, {MethodName: "Unlock"}},
		Metadata:    "v3lock.proto",
	}
	electionDesc = grpc.ServiceDesc{
		ServiceName: "v3electionpb.Election",
		Methods: []grpc.MethodDesc{{MethodName: "Campaign"}, {MethodName: "Proclaim"}, {MethodName: "Leader"},
			{MethodName: "Resign"}},
		Streams:  []grpc.StreamDesc{{StreamName: "Observe", ServerStreams: true}},
		Metadata: "v3election.proto",
	}
)

// registration is a service with the object that its generated handlers call.
type registration struct {
	desc *grpc.ServiceDesc
	srv  any
}

// services returns the descriptors of all services. Their handlers admit and count the calls, and recover from panics.
func (s *Server) services() []registration {
	rows := map[string]rpcRow{}
	for _, r := range rpcs() {
		rows[r.name] = r
	}
	var out []registration
	for _, in := range []registration{
		{&pb.KV_ServiceDesc, s},
		{&pb.Watch_ServiceDesc, s},
		{&pb.Lease_ServiceDesc, s},
		{&pb.Cluster_ServiceDesc, &clusterServer{s: s}},
		{&pb.Maintenance_ServiceDesc, &maintenanceServer{s: s}},
		{&pb.Auth_ServiceDesc, &authServer{s: s}},
		{&lockDesc, s},
		{&electionDesc, s},
		{&holdfastpb.Cluster_ServiceDesc, &holdfastClusterServer{s: s}},
		{&holdfastpb.Overview_ServiceDesc, &overviewServer{s: s}},
		{&holdfastpb.Browse_ServiceDesc, &browseServer{s: s}},
		{&holdfastpb.History_ServiceDesc, &historyServer{s: s}},
		{&holdfastpb.Follow_ServiceDesc, &followServer{s: s}},
		{&healthpb.Health_ServiceDesc, s.grpcHealth},
	} {
		desc := &grpc.ServiceDesc{ServiceName: in.desc.ServiceName, HandlerType: (*any)(nil), Metadata: in.desc.Metadata}
		for _, d := range in.desc.Methods {
			row := rows["/"+desc.ServiceName+"/"+d.MethodName]
			m := s.newMethod(desc.ServiceName, d.MethodName, "unary", row)
			if row.unary == nil {
				d.Handler = s.wrapUnary(m, d.Handler)
			} else {
				h := func(ctx context.Context, request []byte) (*answer, error) { return row.unary(s, ctx, request) }
				if row.waits {
					h = s.whilePermitted(h)
				}
				d.Handler = s.wrapRaw(m, h)
				if row.direct != nil {
					s.direct[m.full] = row.direct(s, m, h)
				}
			}
			desc.Methods = append(desc.Methods, d)
		}
		for _, d := range in.desc.Streams {
			row := rows["/"+desc.ServiceName+"/"+d.StreamName]
			m := s.newMethod(desc.ServiceName, d.StreamName, streamKind(d), row)
			switch {
			case row.open != nil:
				d.Handler = s.adaptStream(m, row.open)
				s.streamOpeners[m.full] = func(call *grpcserver.Call) grpcserver.StreamHandler {
					if s.turnsAway() {
						return nil // a refusal waits, which only the ordinary handler may do
					}
					return s.openEventStream(m, row.open, call, nil)
				}
			case row.stream != nil:
				d.Handler = s.wrapStream(m, func(_ any, stream grpc.ServerStream) error { return row.stream(s, stream) })
			default:
				d.Handler = s.wrapStream(m, d.Handler)
			}
			desc.Streams = append(desc.Streams, d)
		}
		out = append(out, registration{desc, in.srv})
	}
	return out
}

// newMethod makes the record of an RPC from its row, and lists it for the metrics.
func (s *Server) newMethod(service, name, kind string, row rpcRow) *method {
	m := &method{full: "/" + service + "/" + name, service: service, name: name, kind: kind, request: requestType(service, name),
		policy: row.caller, learner: row.learner, usesState: row.state, audited: row.audited}
	if strings.HasPrefix(service, "holdfast.") {
		m.strict = cmp.Or(row.about, "the request")
	}
	// Of the methods that use the state, only those that a learner serves can do without a majority.
	m.freshness = access.FreshnessFor(m.usesState && !m.learner || s.needsMajority(m, nil))
	s.activity.classify(m)
	s.methods = append(s.methods, m)
	return m
}

// streamKind returns the metrics label grpc_type of a streaming method.
func streamKind(d grpc.StreamDesc) string {
	switch {
	case d.ClientStreams && d.ServerStreams:
		return "bidi_stream"
	case d.ClientStreams:
		return "client_stream"
	default:
		return "server_stream"
	}
}
