package server

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"holdfast/internal/api/access"
	"holdfast/internal/api/grpcserver"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/command"
)

// rule describes an RPC: who may call it, when, and which handler serves it. The zero rule denies every call.
type rule struct {
	policy  access.Policy // which callers may call it
	learner bool          // a learner serves it, perhaps in part
	state   bool          // it reads or writes the member's state for clients, so a member in quarantine refuses it
	audited bool          // it changes something or is a login, so a refusal is audited
	waits   bool          // it is unary and waits for other clients, so it needs a Permit like a stream
	asksAll bool          // it waits for the statistics of all members, so it is not listed as slow
	about   string        // what an error calls the request of a holdfast.v1 method; by default "the request"

	// At most one of these is set, and serves the calls. If none is, the generated handler of the service does.
	unary  rawHandler // reads the bytes of the request
	stream func(stream grpc.ServerStream, request []byte) error
	open   func(*eventStream) (grpcserver.StreamHandler, error)

	// direct, if set, returns the handler that is tried first, on the goroutine that reads the connection.
	direct func(*Server, *method) grpcserver.DirectHandler
}

// rules are the rules of a service, by the names of its methods.
type rules map[string]rule

// register adds a service, whose generated handlers call srv. Every call must pass the rule of its method, so a
// method without a rule is denied. It must be called before the ports are created.
func (s *Server) register(service *grpc.ServiceDesc, srv any, rules rules) {
	desc := &grpc.ServiceDesc{ServiceName: service.ServiceName, HandlerType: (*any)(nil), Metadata: service.Metadata}
	for _, d := range service.Methods {
		m := s.newMethod(desc.ServiceName, d.MethodName, "unary", rules[d.MethodName])
		if m.waits {
			m.unary = s.whilePermitted(m.unary)
		}
		m.serveUnary = s.wrapUnary(m, srv, d.Handler)
		desc.Methods = append(desc.Methods, grpc.MethodDesc{MethodName: m.name, Handler: m.serveUnary})
	}
	for _, d := range service.Streams {
		m := s.newMethod(desc.ServiceName, d.StreamName, streamKind(d), rules[d.StreamName])
		if m.open != nil {
			m.serveStream = s.adaptStream(m)
		} else {
			m.serveStream = s.wrapStream(m, srv, d.Handler)
		}
		d.Handler = m.serveStream
		desc.Streams = append(desc.Streams, d)
	}
	invariant.Check(len(rules) <= len(desc.Methods)+len(desc.Streams), "%s has more rules than methods", desc.ServiceName)
	s.services = append(s.services, desc)
}

// newMethod makes the record of an RPC from its rule, and lists it.
func (s *Server) newMethod(service, name, kind string, r rule) *method {
	m := &method{rule: r, full: "/" + service + "/" + name, service: service, name: name, kind: kind, request: requestType(service, name)}
	// Of the methods that use the state, only those that a learner serves can do without a majority.
	m.freshness = access.FreshnessFor(m.state && !m.learner || s.needsMajority(m, nil))
	m.activityKind, m.operation = activityKind(service, name), operations[name]
	m.requestTimes.label = requestLabel(service, name)
	s.methods, s.byName[m.full] = append(s.methods, m), m
	return m
}

// registerServices registers all services. A new RPC needs a handler and a rule.
func (s *Server) registerServices() {
	s.register(&pb.KV_ServiceDesc, nil, rules{
		"Range":       {policy: access.ByRequest, learner: true, state: true, unary: s.rangeKeys, direct: directRange},
		"RangeStream": {policy: access.ByRequest, state: true, stream: s.rangeStream},
		"Put": {policy: access.ByRequest, audited: true, state: true,
			unary:  proposal(s, command.KindPut, s.decodePut),
			direct: directProposal(command.KindPut, s.decodePut, nil)},
		"DeleteRange": {policy: access.ByRequest, audited: true, state: true,
			unary:  proposal(s, command.KindDelete, s.decodeDeleteRange),
			direct: directProposal(command.KindDelete, s.decodeDeleteRange, nil)},
		"Txn": {policy: access.ByRequest, audited: true, state: true, unary: s.txn,
			direct: directProposal(command.KindTxn, s.decodeTxn, (*command.Txn).ReadOnly)},
		"Compact": {policy: access.Admin, audited: true, state: true, unary: s.compact},
	})
	s.register(&pb.Watch_ServiceDesc, nil, rules{
		"Watch": {policy: access.ByRequest, state: true, open: s.openWatch},
	})
	s.register(&pb.Lease_ServiceDesc, nil, rules{
		"LeaseGrant": {policy: access.AnyUser, audited: true, state: true, unary: s.leaseGrant,
			direct: directProposal(command.KindLeaseGrant, s.decodeLeaseGrant, nil)},
		"LeaseRevoke": {policy: access.ByRequest, audited: true, state: true,
			unary:  proposal(s, command.KindLeaseRevoke, s.decodeLeaseRevoke),
			direct: directProposal(command.KindLeaseRevoke, s.decodeLeaseRevoke, nil)},
		"LeaseKeepAlive":  {policy: access.ByRequest, state: true, open: s.openKeepAlive},
		"LeaseTimeToLive": {policy: access.ByRequest, state: true, unary: s.leaseTimeToLive},
		"LeaseLeases":     {policy: access.ByRequest, state: true, unary: s.leaseLeases},
	})
	s.register(&pb.Cluster_ServiceDesc, &clusterServer{s: s}, rules{
		"MemberAdd":     {policy: access.Admin, audited: true},
		"MemberRemove":  {policy: access.Admin, audited: true},
		"MemberUpdate":  {policy: access.Admin, audited: true},
		"MemberList":    {policy: access.AnyUser},
		"MemberPromote": {policy: access.Admin, audited: true},
	})
	s.register(&pb.Maintenance_ServiceDesc, &maintenanceServer{s: s}, rules{
		"Alarm":      {policy: access.AnyUser, audited: true}, // changes require the root role
		"Status":     {policy: access.AnyUser, learner: true},
		"Defragment": {policy: access.Admin},
		"Hash":       {policy: access.Admin},
		"HashKV":     {policy: access.Admin},
		"Snapshot":   {policy: access.Admin, learner: true, state: true},
		"MoveLeader": {policy: access.Admin, audited: true},
		"Downgrade":  {policy: access.Admin},
	})
	s.register(&pb.Auth_ServiceDesc, &authServer{s: s}, rules{
		"AuthEnable":           {policy: access.Admin, audited: true, state: true},
		"AuthDisable":          {policy: access.Admin, audited: true, state: true},
		"AuthStatus":           {policy: access.Anybody, state: true},
		"Authenticate":         {policy: access.Public, audited: true, state: true},
		"UserAdd":              {policy: access.Admin, audited: true, state: true},
		"UserGet":              {policy: access.ByRequest, state: true},
		"UserList":             {policy: access.Admin, state: true},
		"UserDelete":           {policy: access.Admin, audited: true, state: true},
		"UserChangePassword":   {policy: access.Admin, audited: true, state: true},
		"UserGrantRole":        {policy: access.Admin, audited: true, state: true},
		"UserRevokeRole":       {policy: access.Admin, audited: true, state: true},
		"RoleAdd":              {policy: access.Admin, audited: true, state: true},
		"RoleGet":              {policy: access.ByRequest, state: true},
		"RoleList":             {policy: access.Admin, state: true},
		"RoleDelete":           {policy: access.Admin, audited: true, state: true},
		"RoleGrantPermission":  {policy: access.Admin, audited: true, state: true},
		"RoleRevokePermission": {policy: access.Admin, audited: true, state: true},
	})
	s.register(&holdfastpb.Cluster_ServiceDesc, &holdfastClusterServer{s: s}, rules{
		"Change":              {policy: access.Admin, audited: true, about: "the membership change"},
		"Roles":               {policy: access.AnyUser, about: "the request for the roles"},
		"Repair":              {policy: access.Admin, learner: true},
		"Purge":               {policy: access.Admin, learner: true, state: true},
		"Backup":              {policy: access.Admin, state: true, about: "the request for a backup"},
		"ConfirmBackup":       {policy: access.Admin, state: true, about: "the confirmation of a backup"},
		"Audit":               {policy: access.Admin, learner: true, about: "the request for the audit file"},
		"Hash":                {policy: access.Admin, state: true},
		"MachineVersion":      {policy: access.AnyUser, learner: true},
		"RaiseMachineVersion": {policy: access.Admin, audited: true},
	})
	s.register(&holdfastpb.Overview_ServiceDesc, &overviewServer{s: s}, rules{
		"Get": {policy: access.AnyUser, learner: true, asksAll: true,
			about: "the request for the overview"},
		"ArchiveKeys":      {policy: access.Admin, learner: true, about: "the request for the keys of the archive"},
		"GetWithoutQuorum": {policy: access.Public, learner: true, about: "the request for the overview"}, // it checks a password itself
	})
	s.register(&holdfastpb.Follow_ServiceDesc, &followServer{s: s}, rules{
		"State":    {policy: access.AnyUser, learner: true},
		"Verify":   {policy: access.Admin},
		"Check":    {policy: access.Admin},
		"CutOver":  {policy: access.Admin, audited: true},
		"Unfence":  {policy: access.Admin, audited: true},
		"End":      {policy: access.Admin, audited: true},
		"Hold":     {policy: access.Admin, audited: true},
		"HandOver": {policy: access.Admin, audited: true},
		"Release":  {policy: access.Admin, audited: true},
		"Beside":   {policy: access.Admin, audited: true},
	})
	s.register(&healthpb.Health_ServiceDesc, s.grpcHealth, rules{
		"Check": {policy: access.Public},
		"Watch": {policy: access.Public},
		"List":  {policy: access.Public},
	})
	registerLocks(s)
	registerBrowse(s)
	registerHistory(s)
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
