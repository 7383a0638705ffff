package parity

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

// etcdServices are all services that etcd offers to clients.
var etcdServices = []protoreflect.FullName{
	"etcdserverpb.KV", "etcdserverpb.Watch", "v3lockpb.Lock", "v3electionpb.Election", "etcdserverpb.Lease",
	"etcdserverpb.Cluster", "etcdserverpb.Maintenance", "etcdserverpb.Auth",
}

// A tokenCall is a request for a method, which is named without its service.
type tokenCall struct {
	method  protoreflect.Name
	request proto.Message
}

// holdings are what a user has at a server before the calls.
type holdings struct {
	user   string
	lease  int64                   // it has the key of leader
	leader *v3electionpb.LeaderKey // of an election that the user has won
	member *pb.Member              // the server itself
}

// tokenCalls returns a call of each method. The plain user may use the keys below app/. Where a permitted request would
// change users or members, and so the answers to later calls, it is one that fails after the check of its caller.
// AuthDisable is the exception, so it is last.
func tokenCalls(h holdings) []tokenCall {
	key, election := []byte("app/key"), h.leader.Name
	const nobody, noMember = "nobody", 1
	put := &pb.PutRequest{Key: key}
	watch := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}
	disarm := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: h.member.ID, Alarm: pb.AlarmType_NOSPACE}
	return []tokenCall{
		{"Put", put},
		{"Range", &pb.RangeRequest{Key: key}},
		{"RangeStream", &pb.RangeRequest{Key: key}},
		{"Txn", &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}}},
		{"DeleteRange", &pb.DeleteRangeRequest{Key: key}},
		{"Compact", &pb.CompactionRequest{Revision: 1 << 40}},
		{"Watch", &pb.WatchRequest{RequestUnion: watch}},

		{"Lock", &v3lockpb.LockRequest{Name: []byte("app/lock-" + h.user), Lease: h.lease}},
		{"Unlock", &v3lockpb.UnlockRequest{Key: key}},
		{"Campaign", &v3electionpb.CampaignRequest{Name: []byte("app/other-" + h.user), Lease: h.lease}},
		{"Proclaim", &v3electionpb.ProclaimRequest{Leader: h.leader, Value: []byte("v")}},
		{"Leader", &v3electionpb.LeaderRequest{Name: election}},
		{"Observe", &v3electionpb.LeaderRequest{Name: election}},
		{"Resign", &v3electionpb.ResignRequest{Leader: h.leader}},

		{"LeaseGrant", &pb.LeaseGrantRequest{TTL: 1000}},
		{"LeaseKeepAlive", &pb.LeaseKeepAliveRequest{ID: h.lease}},
		{"LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: h.lease}},
		{"LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: h.lease, Keys: true}},
		{"LeaseLeases", &pb.LeaseLeasesRequest{}},
		{"LeaseRevoke", &pb.LeaseRevokeRequest{ID: h.lease}},

		{"MemberList", &pb.MemberListRequest{}},
		{"MemberAdd", &pb.MemberAddRequest{PeerURLs: h.member.PeerURLs, IsLearner: true}},
		{"MemberUpdate", &pb.MemberUpdateRequest{ID: noMember, PeerURLs: h.member.PeerURLs}},
		{"MemberPromote", &pb.MemberPromoteRequest{ID: noMember}},
		{"MemberRemove", &pb.MemberRemoveRequest{ID: noMember}},

		{"Status", &pb.StatusRequest{}},
		{"Alarm", &pb.AlarmRequest{}},
		{"Alarm", disarm},
		{"Defragment", &pb.DefragmentRequest{}},
		{"Hash", &pb.HashRequest{}},
		{"HashKV", &pb.HashKVRequest{}},
		{"Snapshot", &pb.SnapshotRequest{}},
		{"MoveLeader", &pb.MoveLeaderRequest{TargetID: h.member.ID}},
		{"Downgrade", &pb.DowngradeRequest{Action: pb.DowngradeRequest_CANCEL}},

		{"AuthStatus", &pb.AuthStatusRequest{}},
		{"Authenticate", &pb.AuthenticateRequest{Name: bystander, Password: bystander}},
		{"UserAdd", &pb.AuthUserAddRequest{Name: "root", Password: "x"}},
		{"UserGet", &pb.AuthUserGetRequest{Name: h.user}},
		{"UserList", &pb.AuthUserListRequest{}},
		{"UserDelete", &pb.AuthUserDeleteRequest{Name: nobody}},
		{"UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: nobody, Password: "x"}},
		{"UserGrantRole", &pb.AuthUserGrantRoleRequest{User: nobody, Role: plainRole}},
		{"UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: nobody, Role: plainRole}},
		{"RoleAdd", &pb.AuthRoleAddRequest{Name: plainRole}},
		{"RoleGet", &pb.AuthRoleGetRequest{Role: plainRole}},
		{"RoleList", &pb.AuthRoleListRequest{}},
		{"RoleDelete", &pb.AuthRoleDeleteRequest{Role: nobody}},
		{"RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: nobody, Perm: &authpb.Permission{Key: key}}},
		{"RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: nobody, Key: key}},
		{"AuthEnable", &pb.AuthEnableRequest{}},
		{"AuthDisable", &pb.AuthDisableRequest{}},
	}
}

// etcdMethods returns the methods of etcdServices by their names, which are unique.
func etcdMethods() map[protoreflect.Name]protoreflect.MethodDescriptor {
	all := map[protoreflect.Name]protoreflect.MethodDescriptor{}
	for _, name := range etcdServices {
		service, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
		if err != nil {
			panic(err)
		}
		methods := service.(protoreflect.ServiceDescriptor).Methods()
		for i := range methods.Len() {
			all[methods.Get(i).Name()] = methods.Get(i)
		}
	}
	return all
}

// silentEnd is the outcome of a stream that ends without a message and without an error.
const silentEnd = "ends in silence"

// firstOutcome makes a call with a token, and returns the outcome of its first message. Some streams never end.
func firstOutcome(conn *grpc.ClientConn, method protoreflect.MethodDescriptor, request proto.Message,
	token string) string {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	output, err := protoregistry.GlobalTypes.FindMessageByName(method.Output().FullName())
	if err != nil {
		panic(err)
	}
	kind := &grpc.StreamDesc{ServerStreams: method.IsStreamingServer(), ClientStreams: method.IsStreamingClient()}
	path, first := fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name()), output.New().Interface()
	stream, err := conn.NewStream(metadata.AppendToOutgoingContext(ctx, "token", token), kind, path)
	if err == nil {
		_ = stream.SendMsg(request) // RecvMsg returns the reason for a failure
		err = stream.RecvMsg(first)
	}
	if errors.Is(err, io.EOF) {
		return silentEnd
	}
	return Answer{Messages: []proto.Message{first}, Status: status.Convert(err)}.Outcome()
}
